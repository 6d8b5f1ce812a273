//! Quorums whose wallet `w` is there from the start. Key generation takes seconds and is not what most tests are about: the
//! first test of a build that asks for such a quorum lets one make its wallet, and the later ones begin with copies of what
//! its nodes wrote.

use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use bitcoin::Network;
use keyless_node::wallets::{ChainView, WalletOptions};
use keyless_p2p::cosigners::Identity;
use keyless_rpc::wallet::backend::Wallets;

use crate::chain::FakeChain;
use crate::node::{Cluster, wait_for};

const WALLET: &str = "w";
const IDENTITY: &str = "identity";

impl Cluster {
    pub async fn with_wallet(count: usize) -> Self {
        Self::with_wallet_over(FakeChain::new(), count, |_| {}).await
    }

    /// Over a chain without blocks.
    pub async fn with_wallet_over(chain: FakeChain, count: usize, change: impl Fn(&mut WalletOptions)) -> Self {
        let kept = kept(chain.network(), count);
        if !kept.exists() {
            make(chain.network(), count, &kept).await;
        }
        let members = (0..count).map(|index| {
            let (from, dir) = (kept.join(index.to_string()), tempfile::tempdir().unwrap());
            copy(&from, dir.path());
            (Identity::load_or_create(&from.join(IDENTITY)).unwrap(), dir)
        });
        Self::of(chain, members.collect(), |options| {
            options.load = vec![WALLET.to_owned()];
            change(options);
        })
    }
}

/// Where this build keeps a quorum: another one may read and write other files.
fn kept(network: Network, count: usize) -> PathBuf {
    let build = std::fs::metadata(std::env::current_exe().unwrap()).unwrap();
    let name = format!("quorum-{}.{}-{network}-{count}", build.mtime(), build.mtime_nsec());
    Path::new(env!("CARGO_TARGET_TMPDIR")).join(name)
}

async fn make(network: Network, count: usize, kept: &Path) {
    let mut cluster = Cluster::over(FakeChain::on(network), count);
    cluster.nodes[0].create(WALLET).await.unwrap();
    wait_for("all have the wallet", async || cluster.nodes.iter().all(|node| node.manager.list() == [WALLET])).await;
    // Else each test would begin with addresses being leased.
    for node in &cluster.nodes {
        node.wallet(WALLET).keypool_refill(None).await.unwrap();
    }
    let place = kept.parent().unwrap();
    std::fs::create_dir_all(place).unwrap();
    let new = tempfile::tempdir_in(place).unwrap();
    for (index, node) in std::mem::take(&mut cluster.nodes).into_iter().enumerate() {
        node.manager.shutdown().await;
        let to = new.path().join(index.to_string());
        copy(node.dir.path(), &to);
        let identity = to.join(IDENTITY);
        std::fs::write(&identity, node.options.identity.seed()).unwrap();
        std::fs::set_permissions(identity, Permissions::from_mode(0o600)).unwrap();
    }
    // Another test may have been faster: then its quorum is kept, and this one removed.
    drop(std::fs::rename(new.path(), kept));
}

/// Copies a folder, also one in which a database is at work and takes files away.
pub fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().flatten() {
        let to = to.join(entry.file_name());
        if entry.path().is_dir() { copy(&entry.path(), &to) } else { drop(std::fs::copy(entry.path(), to)) }
    }
}
