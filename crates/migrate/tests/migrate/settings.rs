//! Which differences of global variables prevent the switch.

use tidewater_migrate::internal::{Variables, setting_differences};

#[test]
fn only_silent_changes_of_results_prevent_the_switch() {
    for (name, source, target, expected) in [
        ("div_precision_increment", "4", "4", None),
        ("div_precision_increment", "8", "4", Some(true)),
        ("transaction_isolation", "READ-COMMITTED", "REPEATABLE-READ", Some(true)),
        ("group_concat_max_len", "1024", "4096", None),
        ("group_concat_max_len", "4096", "1024", Some(true)),
        ("max_allowed_packet", "4096", "1024", Some(false)),
        ("explicit_defaults_for_timestamp", "OFF", "ON", Some(false)),
        ("collation_server", "utf8mb3_bin", "utf8_bin", None),
        (
            "sql_mode",
            "STRICT_TRANS_TABLES,NO_AUTO_CREATE_USER",
            "STRICT_TRANS_TABLES,NO_ZERO_DATE",
            Some(false),
        ),
        ("sql_mode", "", "STRICT_TRANS_TABLES", Some(false)),
        ("sql_mode", "STRICT_TRANS_TABLES", "", Some(true)),
        ("sql_mode", "PIPES_AS_CONCAT", "", Some(true)),
    ] {
        let [theirs, ours] =
            [source, target].map(|value| Variables::from([(name.to_owned(), value.to_owned())]));
        let found = setting_differences(&theirs, &ours);
        assert_eq!(found.first().map(|(_, _, prevents)| *prevents), expected, "{name} = {source}");
    }
}
