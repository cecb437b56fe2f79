"""`cargo xtask suites`: runs the test suites of drivers and ORMs on Tidewater and MySQL, and compares the results."""
