//! Items that only other Tidewater crates use. They are not part of the stable API.

pub use crate::client::{TlsClient, recall_pd_endpoints, remember_pd_members};
pub use crate::door::{Door, DoorError, knock};
pub use crate::local::{Colocated, LocalConnector, LocalPd, Registration};
pub use crate::port::ReservedPort;
pub use crate::security::{ClusterTls, ClusterTlsOptions, Connection, check_client_authority, deny_nodes};
pub use crate::server::caller;
