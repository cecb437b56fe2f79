"""Compares three Tidewater nodes with three Galera nodes and three members of MySQL Group Replication."""
