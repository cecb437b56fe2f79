"""Random stored procedures, compared between Tidewater and MySQL."""
