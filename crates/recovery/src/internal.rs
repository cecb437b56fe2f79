//! Items that only the `tidewater` program uses. They are not part of the stable API.
