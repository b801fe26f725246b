"""What outlives a node: Serf's snapshot, and the replicated state on disk, in the store or at
another worker."""
