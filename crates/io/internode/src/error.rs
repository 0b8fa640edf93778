//! Errors of calls to peers and of connections from them.

use quorate_types::{ClusterId, Endpoint, HostId};

/// A call that got no reply. Each variant states whether the peer may have executed the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// No connection could be made. The request was not sent.
    #[error("the peer cannot be reached")]
    Unreachable,
    /// The connection broke. The peer may have executed the request.
    #[error("the connection to the peer broke")]
    Broken,
    /// The call timed out. The peer may have executed the request, or may still do so.
    #[error("the peer did not answer in time")]
    TimedOut,
    /// The queue for this peer is full. The request was not sent.
    #[error("too many requests are queued for the peer")]
    Overloaded,
}

/// The start of the text of [`AdmissionError::OtherClusterId`] in every release, by which the caller recognizes it.
pub(crate) const OTHER_CLUSTER_ID: &str = "two clusters are named";

/// The reason why a connection from another node is refused. The caller receives it as text.
#[derive(Debug, thiserror::Error)]
pub enum AdmissionError {
    /// The caller failed authentication with the shared secret.
    #[error("the connecting node does not have the same internode_secret")]
    SecretMismatch,
    /// The port has reached its connection limit.
    #[error(
        "too many nodes are connected; raise the open file limit of the node that rejects them"
    )]
    TooManyConnections,
    /// The remaining connections are reserved. The caller continues to use the one that it has.
    #[error("there is no room for an optional connection")]
    NoSpareConnection,
    /// The cluster names differ. The text does not reveal the name to a caller that does not know it.
    #[error("the two nodes belong to different clusters; check cluster_name and seeds")]
    OtherClusterName,
    /// The clusters have the same name but different ids.
    #[error(
        "{OTHER_CLUSTER_ID} '{name}': node {me} belongs to {my_cluster}, node {caller} to {caller_cluster}"
    )]
    OtherClusterId {
        /// The name of both clusters.
        name: String,
        /// This node.
        me: HostId,
        /// This node's cluster.
        my_cluster: ClusterId,
        /// The connecting node.
        caller: HostId,
        /// The connecting node's cluster.
        caller_cluster: ClusterId,
    },
    /// The caller presented a client's certificate.
    #[error(
        "the connecting node's certificate is for clients only; a node certificate must also allow server authentication"
    )]
    ClientCertificate,
    /// The caller's certificate lacks the name that every node certificate must have.
    #[error("the connecting node's certificate is not valid for {name} (internode_tls_name)")]
    CertificateName {
        /// The required name.
        name: String,
    },
    /// The caller's certificate does not cover its address.
    #[error("the certificate of node {caller} is not valid for its address {address}")]
    CertificateAddress {
        /// The connecting node.
        caller: HostId,
        /// The address that is not covered.
        address: Endpoint,
    },
    /// The caller expects another node at this address.
    #[error("this address belongs to node {me}, not to node {expected}")]
    OtherNode {
        /// This node.
        me: HostId,
        /// The node that the caller expects.
        expected: HostId,
    },
}
