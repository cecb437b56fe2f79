"""Seeded random statements on a source, and the comparison of its replica after each batch."""
