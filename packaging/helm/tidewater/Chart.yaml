apiVersion: v2
name: tidewater
description: A distributed SQL database that MySQL clients use unchanged
type: application
# `cargo xtask dist` replaces both with the version of the program.
version: 0.0.0
appVersion: "0.0.0"
kubeVersion: ">=1.25.0-0"
keywords: [mysql, database, sql]
