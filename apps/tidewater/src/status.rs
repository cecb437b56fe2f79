//! The status port of a standalone server.

use tidewater::Database;
use tidewater_rpc::{
    Credentials, Security, ServeError, StatusPages, StatusServer, authenticate_changes, install_metrics,
};
use tidewater_server::{authenticate_administrator, status_report};

/// Binds status, metrics and health, and the placement driver's pages, where changes need an administrator's login.
pub async fn bind(address: &str, database: &Database) -> Result<StatusServer, ServeError> {
    let pages = StatusPages::new(status_report(database.sql().clone()), install_metrics())
        .with_health_check(database.store().clone(), |store| async move { store.check_health().await })
        .with_health_check(database.client().clone(), |client| async move { client.check_health().await });
    let (driver, sql) = (database.placement_driver().clone(), database.sql().clone());
    let verify = move |Credentials { user, password, client, .. }| {
        let sql = sql.clone();
        async move {
            authenticate_administrator(&sql, &user, &password, client).await.map_err(|error| error.message)
        }
    };
    let placement = authenticate_changes(tidewater_pd_http::pages(move || Some(driver.clone())), verify);
    Ok(StatusServer::bind(address, Security::default(), pages).await?.beside(placement))
}
