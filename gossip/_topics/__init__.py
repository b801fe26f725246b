"""Topics: messages to every member that listens, over one TCP connection for each pair."""
