"""What an agent does for calls between services: it signs, keeps the rules, and explains."""
