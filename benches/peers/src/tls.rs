//! A blocking TLS client, with the library and the cipher that netchan uses.

use std::io::{self, BufReader, IoSlice, Read, Write};
use std::net::TcpStream;

use anyhow::Result;
use rustls::crypto::ring;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::server::certificate;

pub fn connect(socket: TcpStream) -> Result<impl Read + Write + Send> {
    let (server, mut roots) = (socket.peer_addr()?, RootCertStore::empty());
    roots.add(CertificateDer::from_pem_file(certificate(server))?)?;
    #[allow(deprecated, reason = "netchan uses ring too")]
    let mut provider = ring::default_provider();
    provider.cipher_suites = vec![ring::cipher_suite::TLS13_AES_128_GCM_SHA256];
    let config = ClientConfig::builder_with_provider(provider.into())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let tls = ClientConnection::new(config.into(), server.ip().into())?;
    Ok(StreamOwned::new(tls, Buffered(BufReader::with_capacity(256 << 10, socket))))
}

/// rustls reads a few kilobytes at a time, which would count against the server.
struct Buffered(BufReader<TcpStream>);

impl Read for Buffered {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into)
    }
}

impl Write for Buffered {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.get_mut().write(bytes)
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.get_mut().write_vectored(parts)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
