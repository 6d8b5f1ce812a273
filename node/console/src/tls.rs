//! TLS with the operator's certificate, which is read again when its files change.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::crypto::ring;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tracing::{info, warn};

const HANDSHAKE_DEADLINE: Duration = Duration::from_secs(10);
/// The first byte of every TLS connection.
const HANDSHAKE_RECORD: u8 = 0x16;
const USE_HTTPS: &[u8] = b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n\
                           The console uses TLS. Begin the address with https://.\n";

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("Unable to read a certificate from {0}: {1}. Give -uitlscert a PEM file.")]
    Certificate(PathBuf, pem::Error),
    #[error("Unable to read a private key from {0}: {1}. Give -uitlskey a PEM file without a password.")]
    Key(PathBuf, pem::Error),
    #[error(
        "The certificate of -uitlscert and the key of -uitlskey cannot be used together: {0}. The key must belong to \
         the first certificate in the file."
    )]
    Unusable(#[from] rustls::Error),
}

/// The server's side of TLS.
#[derive(Clone, Debug)]
pub struct Tls(Arc<ServerConfig>);

impl Tls {
    /// Reads a certificate chain and its key from PEM files.
    pub fn load(chain: &Path, key: &Path) -> Result<Self, TlsError> {
        let files = Files { chain: chain.to_owned(), key: key.to_owned() };
        let loaded = Mutex::new((files.modified(), files.read()?));
        let mut config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(Renewing { files, loaded }));
        // The guard reads the Host header, which HTTP/2 lacks.
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Self(Arc::new(config)))
    }

    pub(crate) async fn accept(&self, mut stream: TcpStream) -> std::io::Result<TlsStream<TcpStream>> {
        let handshake = async {
            let mut first = [0];
            if stream.peek(&mut first).await? == 1 && first[0] != HANDSHAKE_RECORD {
                stream.write_all(USE_HTTPS).await?;
                stream.shutdown().await?;
                // Closing with unread input would reset the connection, and the client would lose the answer.
                tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
                return Err(std::io::Error::other("the client does not use TLS"));
            }
            TlsAcceptor::from(self.0.clone()).accept(stream).await
        };
        tokio::time::timeout(HANDSHAKE_DEADLINE, handshake).await?
    }
}

#[derive(Debug)]
struct Files {
    chain: PathBuf,
    key: PathBuf,
}

type Modified = [Option<SystemTime>; 2];

impl Files {
    fn modified(&self) -> Modified {
        [&self.chain, &self.key].map(|path| path.metadata().and_then(|metadata| metadata.modified()).ok())
    }

    fn read(&self) -> Result<Arc<CertifiedKey>, TlsError> {
        let chain = CertificateDer::pem_file_iter(&self.chain)
            .and_then(|certificates| certificates.collect::<Result<Vec<_>, _>>())
            .and_then(|chain| if chain.is_empty() { Err(pem::Error::NoItemsFound) } else { Ok(chain) })
            .map_err(|error| TlsError::Certificate(self.chain.clone(), error))?;
        let key = PrivateKeyDer::from_pem_file(&self.key).map_err(|error| TlsError::Key(self.key.clone(), error))?;
        Ok(Arc::new(CertifiedKey::from_der(chain, key, &ring::default_provider())?))
    }
}

/// A restart for each renewal would also lock the shares.
#[derive(Debug)]
struct Renewing {
    files: Files,
    /// The files' times at the last attempt to read them, and the last good certificate.
    loaded: Mutex<(Modified, Arc<CertifiedKey>)>,
}

impl ResolvesServerCert for Renewing {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let (mut loaded, modified) = (self.loaded.lock(), self.files.modified());
        if loaded.0 != modified {
            loaded.0 = modified;
            match self.files.read() {
                Ok(renewed) => {
                    info!(target: "http", "The web console uses a new certificate");
                    loaded.1 = renewed;
                }
                Err(error) => warn!(target: "http", "The web console keeps its previous certificate. {error}"),
            }
        }
        Some(loaded.1.clone())
    }
}
