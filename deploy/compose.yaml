# Three nodes on one machine, for development: no authentication and no TLS. See docs/operate/containers.md.
name: quorate

x-node: &node
  image: quorate
  pull_policy: never # a public registry may have another image of this name
  restart: unless-stopped
  stop_grace_period: 2m # on SIGTERM, the node drains its clients and flushes its memtables
  mem_limit: 1g # the node sizes its caches from this
  read_only: true
  cap_drop: [ALL]
  healthcheck:
    test: [CMD, quorate, shell, -e, 'SELECT*FROM"system".local'] # Podman would split the statement at spaces
    interval: 10s
    start_period: 1m

x-settings: &settings
  QUORATE_LISTEN_ADDRESS: 0.0.0.0
  QUORATE_ADVERTISE_ADDRESS: interface:eth0
  QUORATE_SEEDS: 10.231.0.11, 10.231.0.12, 10.231.0.13
  QUORATE_AUTHENTICATION: "false"

services:
  node1:
    <<: *node
    environment: {<<: *settings, QUORATE_RACK: rack1}
    networks: {default: {ipv4_address: 10.231.0.11}}
    volumes: ["node1:/var/lib/quorate"]
    ports: ["127.0.0.1:9160:9160", "127.0.0.1:9180:9180"]
  node2:
    <<: *node
    environment: {<<: *settings, QUORATE_RACK: rack2}
    networks: {default: {ipv4_address: 10.231.0.12}}
    volumes: ["node2:/var/lib/quorate"]
  node3:
    <<: *node
    environment: {<<: *settings, QUORATE_RACK: rack3}
    networks: {default: {ipv4_address: 10.231.0.13}}
    volumes: ["node3:/var/lib/quorate"]

networks:
  default:
    ipam:
      config: [{subnet: 10.231.0.0/24}]

volumes:
  node1:
  node2:
  node3:
