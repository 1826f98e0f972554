"""What applications call: the node class, subscriptions and result types."""
