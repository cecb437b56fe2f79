//! Creates the directory of a cluster's first node, and prints what a server needs to start on it.

use tidewater_cluster::internal::{NodeDirectory, Profile};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let data = tempfile::tempdir()?;
    let address = |port: u16| format!("127.0.0.1:{port}");
    let profile = Profile::new(address(2379), address(20160), address(4000), address(10080), String::new());
    let directory = NodeDirectory::create(data.path(), &profile, None)?;
    println!("node {} runs the PD member {:?}", directory.name(), directory.member_name());
    println!("PD is at {:?}", directory.pd_endpoints());
    println!("the certificate is {}", directory.security().cert_path.display());
    Ok(())
}
