//! A gRPC channel that stays with the cluster, or the node, that answered first. A plain channel reconnects silently,
//! and a forwarded port or a load balancer may lead elsewhere by then.

use quorate_proto::{CLUSTER_ID_HEADER, HOST_ID_HEADER};
use quorate_types::sync::lock;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, Request, Response};
use tonic::codegen::{BoxFuture, Service};
use tonic::transport;

#[derive(Debug, Clone)]
pub(crate) struct Channel {
    transport: transport::Channel,
    /// The response headers that later requests repeat, for the node to check.
    names: &'static [&'static str],
    identity: Arc<Mutex<HeaderMap>>,
}

impl Channel {
    pub(crate) fn new(transport: transport::Channel) -> Self {
        Self {
            transport,
            names: &[CLUSTER_ID_HEADER],
            identity: Arc::default(),
        }
    }

    /// Stays with one node too.
    pub(crate) const fn for_one_node(mut self) -> Self {
        self.names = &[CLUSTER_ID_HEADER, HOST_ID_HEADER];
        self
    }
}

impl Service<Request<Body>> for Channel {
    type Response = Response<Body>;
    type Error = transport::Error;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.transport.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        request.headers_mut().extend(lock(&self.identity).clone());
        let response = self.transport.call(request);
        let names = self.names;
        let identity = Arc::clone(&self.identity);
        Box::pin(async move {
            let response = response.await?;
            for name in names {
                if let Some(id) = response.headers().get(*name) {
                    lock(&identity).entry(*name).or_insert_with(|| id.clone());
                }
            }
            Ok(response)
        })
    }
}
