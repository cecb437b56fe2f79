//! Equal rights compare equal, however `SHOW GRANTS` groups them.

use tidewater_migrate::internal::rights_in;

#[test]
fn grouping_and_credentials_do_not_matter() {
    assert_eq!(
        rights_in(&[
            "GRANT BINLOG MONITOR ON *.* TO `a`@`%` IDENTIFIED BY PASSWORD '*AB' WITH GRANT OPTION",
            "GRANT SELECT (`Id`, `to`), INSERT ON `Shop`.`t` TO `a`@`%`",
            "GRANT `reader` TO `a`@`%`",
        ]),
        rights_in(&[
            "GRANT REPLICATION CLIENT ON *.* TO 'a'@'%' WITH GRANT OPTION",
            "GRANT INSERT ON `shop`.`t` TO 'a'@'%'",
            "GRANT SELECT (`to`, `id`) ON `shop`.`t` TO 'a'@'%'",
            "GRANT 'reader'@'%' TO 'a'@'%'",
        ])
    );
}

#[test]
fn each_right_is_listed() {
    let rights = rights_in(&[
        "GRANT USAGE ON *.* TO `a`@`%`",
        "GRANT BACKUP_ADMIN ON *.* TO `a`@`%` WITH GRANT OPTION",
        "GRANT ALL PRIVILEGES ON PROCEDURE `d`.`p` TO `a`@`%`",
        "GRANT `r`@`h` TO `a`@`%` WITH ADMIN OPTION",
        "SET DEFAULT ROLE `s` FOR `a`@`%`",
    ]);
    let expected = [
        "ALTER ROUTINE ON PROCEDURE `d`.`p`",
        "BACKUP_ADMIN ON *.*",
        "BACKUP_ADMIN ON *.* WITH GRANT OPTION",
        "DEFAULT ROLE `s`@`%`",
        "EXECUTE ON PROCEDURE `d`.`p`",
        "ROLE `r`@`h`",
        "ROLE `r`@`h` WITH ADMIN OPTION",
    ];
    assert_eq!(Vec::from_iter(rights), expected);
}

#[test]
fn a_partial_revoke_is_not_taken_for_a_grant() {
    assert!(rights_in(&["REVOKE SELECT ON `mysql`.* FROM `a`@`%`"]).is_empty());
}
