//! Decides whether a connecting node is admitted as a peer, by its cluster, its certificate and the node that it expects.

use crate::context::NodeContext;
use crate::context::peers::Peers;
use crate::{NodeConfig, World};
use quorate_internode::{AdmissionError, Certificate, Introduction};
use quorate_types::ClusterId;

/// Checks the introduction and the certificate of a connecting node.
pub(super) fn admit<W: World>(
    context: &NodeContext<W>,
    caller: &Introduction,
    certificate: Option<&Certificate>,
) -> Result<(), AdmissionError> {
    let (me, name) = (context.me(), &context.config.cluster_name);
    if caller.cluster_name != *name {
        return Err(AdmissionError::OtherClusterName);
    }
    let my_cluster = context.current_metadata().cluster_id;
    if !my_cluster.admits(caller.cluster) {
        context.namesakes.record(&caller.address, context.now());
        return Err(AdmissionError::OtherClusterId {
            name: name.clone(),
            me,
            my_cluster,
            caller: caller.from,
            caller_cluster: caller.cluster,
        });
    }
    if let Some(certificate) = certificate {
        verify_certificate(&context.peers, &context.config, caller, certificate)?;
    }
    if my_cluster == ClusterId::NONE && caller.cluster != ClusterId::NONE {
        context
            .namesakes
            .early_caller
            .get_or_init(|| caller.address.clone());
    }
    match caller.host {
        Some(expected) if expected != me => Err(AdmissionError::OtherNode { me, expected }),
        Some(_) | None => Ok(()),
    }
}

/// Checks that a certificate belongs to the node that presents it. The CA may also issue certificates to others.
fn verify_certificate<W: World>(
    peers: &Peers<W>,
    config: &NodeConfig,
    caller: &Introduction,
    certificate: &Certificate,
) -> Result<(), AdmissionError> {
    if !certificate.is_for_servers {
        return Err(AdmissionError::ClientCertificate);
    }
    let name = config.node_certificate_name.as_ref();
    if let Some(name) = name.filter(|name| !certificate.is_valid_for(name)) {
        return Err(AdmissionError::CertificateName { name: name.clone() });
    }
    // A node that is down may come back elsewhere, with another certificate.
    let known = Some(caller.from).filter(|from| peers.is_peer_up(*from));
    let known = known.and_then(|from| peers.cluster.address_of(from));
    for address in known.iter().chain([&caller.address]) {
        if !certificate.is_valid_for(&address.host) {
            return Err(AdmissionError::CertificateAddress {
                caller: caller.from,
                address: address.clone(),
            });
        }
    }
    Ok(())
}
