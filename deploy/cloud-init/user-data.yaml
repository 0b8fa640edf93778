#cloud-config
# The same for every machine. Change the seeds, and see that the package is at /opt/quorate.deb. More: docs/operate/install.md.
#
# No secret stands here, since any program on a machine can ask the cloud for its user-data. The node refuses to start,
# and is tried again, until its three files for TLS are in /etc/quorate and the first password in /etc/default/quorate.
package_update: true
packages: [chrony, curl, openssl]

write_files:
  - path: /etc/quorate/quorate.toml
    content: |
      seeds = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
      listen_address = "0.0.0.0"
      advertise_address = "interface:default"
      initial_superuser = "ada"
      internode_tls_certificate = "/etc/quorate/node.pem"
      internode_tls_key = "/etc/quorate/node.key"
      internode_tls_authority = "/etc/quorate/authority.pem"
      client_tls_certificate = "/etc/quorate/node.pem"
      client_tls_key = "/etc/quorate/node.key"

runcmd:
  - set -e
  # The rack is the machine's zone, where the cloud tells one.
  - cloud-init query --format 'rack = "{{ v1.availability_zone or "rack1" }}"' >>/etc/quorate/quorate.toml
  # Here: mount the data disk at /var/lib/quorate, and fetch the package unless it is part of the image.
  - apt-get install -y -o DPkg::Lock::Timeout=600 /opt/quorate.deb
  # Here: fetch the secrets from whatever keeps them, unless you bring them by hand.
  - systemctl enable --now --no-block quorate
