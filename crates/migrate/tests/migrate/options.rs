//! Invalid options are refused before a connection is opened.

use clap::Parser;

#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    options: tidewater_migrate::Options,
}

#[test]
fn invalid_options_are_refused_without_the_password() {
    for (option, expected) in [
        ("--exclude=orders", "expected DATABASE.NAME"),
        ("--to=mysql://root:secret@127.0.0.1:70000", "the port must be a number"),
        ("--to=mysql://root:secret@127.0.0.1:1/other", "databases keep their names"),
    ] {
        let arguments =
            Arguments::parse_from(["migrate", "--from=mysql://a:secret@127.0.0.1:1/shop", option]);
        let message = tidewater_migrate::run(&arguments.options).unwrap_err().to_string();
        assert!(message.contains(expected) && !message.contains("secret"), "{message}");
    }
}
