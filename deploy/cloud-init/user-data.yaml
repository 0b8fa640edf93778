#cloud-config
# Use the same file on every machine. Edit the seeds, and provide the package at /opt/quorate.deb. See docs/operate/install.md.
#
# Any program on the machine can read user-data, so this file contains no secrets. The node fails to start, and systemd
# retries it, until the three TLS files are in /etc/quorate and the initial superuser's password is in /etc/default/quorate.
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
  # Use the availability zone as the rack, if the cloud provides one.
  - cloud-init query --format 'rack = "{{ v1.availability_zone or "rack1" }}"' >>/etc/quorate/quorate.toml
  # Add commands here to mount the data disk at /var/lib/quorate, and to download the package if the image lacks it.
  - apt-get install -y -o DPkg::Lock::Timeout=600 /opt/quorate.deb
  # Add commands here to fetch the secrets from your secret store, unless you copy them manually.
  - systemctl enable --now --no-block quorate
