"""Forms, breaks and repairs a cluster of real processes in network namespaces."""
