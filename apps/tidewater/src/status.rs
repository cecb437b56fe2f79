//! The status port of a standalone server.

use std::path::PathBuf;

use axum::Router;
use tidewater::Database;
use tidewater_daemon::{Size, config_of};
use tidewater_rpc::{Credentials, StatusPages, authenticate_changes, install_metrics};
use tidewater_server::{authenticate_administrator, status_report};

/// Status, metrics and the store's health.
pub fn pages(database: &Database) -> StatusPages {
    StatusPages::new(status_report(database.sql().clone()), install_metrics())
        .with_health_check(database.store().clone(), |store| async move { store.check_health().await })
}

/// The placement driver's API, where changes need an administrator's login.
pub fn placement_routes(database: &Database) -> Router {
    let (driver, sql) = (database.placement_driver().clone(), database.sql().clone());
    let verify = move |Credentials { user, password, client, .. }| {
        let sql = sql.clone();
        async move {
            authenticate_administrator(&sql, &user, &password, client).await.map_err(|error| error.message)
        }
    };
    let status = tidewater_pd_http::internal::status_page(driver.clone());
    authenticate_changes(tidewater_pd_http::pages(move || Some(driver.clone())), verify).merge(status)
}

/// Adds the embedded store and placement driver to `SHOW CONFIG`. `disk` is the data directory and its reserve.
pub fn publish_config(database: &Database, disk: Option<(&PathBuf, Size)>) {
    let fixed = disk.map(|(path, reserve)| {
        serde_json::json!({ "storage.data-dir": path.to_string_lossy(), "storage.reserve-space": reserve })
    });
    database.sql().publish_config(
        "tikv",
        config_of(&fixed).with(tidewater_store_server::live_config(database.store())),
    );
    let driver = std::sync::Arc::downgrade(database.placement_driver());
    database.sql().publish_config(
        "pd",
        config_of(&()).with(tidewater_pd_server::live_config(move || driver.upgrade())),
    );
}
