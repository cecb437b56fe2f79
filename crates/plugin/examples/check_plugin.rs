//! Validates a plugin without starting a server: `check_plugin DIRECTORY NAME`.

use std::path::Path;

use tidewater_session::Extensions;

fn main() -> Result<(), String> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [directory, name] = &arguments[..] else {
        return Err("usage: check_plugin DIRECTORY NAME".to_owned());
    };
    tidewater_plugin::load(&mut Extensions::default(), Path::new(directory), name)
        .map_err(|error| error.to_string())?;
    println!("{name} is valid");
    Ok(())
}
