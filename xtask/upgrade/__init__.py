"""Upgrades, rolls back and finalizes servers and clusters under load."""
