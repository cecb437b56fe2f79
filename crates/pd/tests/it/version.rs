//! The cluster version.

use tidewater_proto::internal::{VersionRange, VersionRequest};
use tidewater_proto::{PdError, PdService, metapb, pdpb};

use super::{Host, bootstrap, store};

async fn register(host: &Host, version: &str) -> Result<(), PdError> {
    let store = Some(metapb::Store { version: version.to_owned(), ..store(1, "one:1") });
    host.pd().put_store(pdpb::PutStoreRequest { store, ..Default::default() }).await.map(drop)
}

async fn raise(host: &Host, version: &str) -> Result<String, String> {
    let request = VersionRequest { raise_to: version.to_owned(), ..Default::default() };
    let response = host.pd().cluster_version(request).await;
    response.map(|response| response.active).map_err(|error| error.to_string())
}

fn stored_format(host: &Host) -> Option<u8> {
    let directory = host.directory.as_ref()?;
    Some(std::fs::read(directory.path().join("pd.log")).unwrap()[4])
}

#[tokio::test]
async fn the_version_rises_only_when_every_store_is_ready_and_then_excludes_older_ones() {
    let current = VersionRange::SUPPORTED.store_version("0.1.2");
    for mut host in Host::both() {
        bootstrap(host.pd()).await.unwrap();
        register(&host, "0.1.1").await.unwrap();
        let refusal = raise(&host, "0.2").await.unwrap_err();
        assert_eq!(refusal, "store 1 at one:1 supports cluster version 0.1.1, but not 0.2");

        register(&host, &current).await.unwrap();
        host.restart();
        assert_eq!(raise(&host, "0.2").await.unwrap_err(), "store 1 at one:1 is down");
        register(&host, &current).await.unwrap();
        assert!(raise(&host, "9.0").await.unwrap_err().starts_with("PD member pd supports"));
        assert_eq!(raise(&host, "").await.unwrap(), "0.1.1");
        assert!(stored_format(&host).is_none_or(|format| format == 1));

        assert_eq!(raise(&host, "0.2").await.unwrap(), "0.2");
        host.restart();
        assert!(stored_format(&host).is_none_or(|format| format == 2));
        assert_eq!(raise(&host, "0.1.1").await.unwrap(), "0.2");
        for other in ["0.1.1", "9.1.0+cluster.9.0-9.1"] {
            let refusal = register(&host, other).await.unwrap_err();
            assert!(refusal.to_string().contains("but not 0.2, which is active"), "{refusal}");
        }
        register(&host, &current).await.unwrap();
    }
}
