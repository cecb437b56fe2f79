//! The extensions that every node has.

use std::sync::Arc;

use super::Extensions;

pub(super) fn register(extensions: &mut Extensions) {
    extensions.add_authenticator(Arc::new(tidewater_accounts::SocketAuthenticator));
    extensions.add_commands(Arc::new(crate::upgrade::UpgradeCommands));
    extensions.add_commands(Arc::new(crate::encryption::KeyRotation));
    super::admin::register(extensions);
    super::binlog::register(extensions);
    super::plugins::register(extensions);
    super::resource_groups::register(extensions);
    super::tls::register(extensions);
}
