"""The Nexmark benchmark: 23 queries over the events of an auction site."""
