//! Connects to a server.

use super::connection_error::ConnectionError;
use super::server::Server;
use crate::base::error::Result;
use crate::redis::transport::{Address, Stream};

/// Begins to connect the streams of a [`RespStream`](super::RespStream): two if the server speaks
/// only RESP2. Does not block.
pub(crate) fn dial(server: &Server, address: &Address) -> Result<(Stream, Option<Stream>)> {
    let connect = || {
        Stream::connect(address, &server.access.options)
            .map_err(|error| ConnectionError::Connect(error).describe(server, false))
            .inspect_err(|error| {
                if let Some(router) = &server.access.router {
                    router.login_failed(address, error);
                }
            })
    };
    let first = connect()?;
    let second = server.version().is_resp2().then(connect).transpose()?;
    Ok((first, second))
}
