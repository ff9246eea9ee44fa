"""Notes with an attachment."""
