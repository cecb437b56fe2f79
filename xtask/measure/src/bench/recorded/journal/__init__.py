"""A small Django site with generic views, sessions, authentication and the admin."""
