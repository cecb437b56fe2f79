"""Large transactions and the memory limit, tested on server processes."""
