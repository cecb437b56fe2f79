# A Tidewater cluster of three nodes. See "Containers" in the manual.
#
#   printf 'MYSQL_ROOT_PASSWORD=%s\nTIDEWATER_CLUSTER_SECRET=%s\n' $(openssl rand -hex 16) $(openssl rand -hex 32) >.env
#   docker compose --file THIS-FILE up --wait

name: tidewater

x-node: &node
  image: ${TIDEWATER_IMAGE:-tidewater:@VERSION@}
  environment:
    MYSQL_ROOT_PASSWORD: ${MYSQL_ROOT_PASSWORD:?choose a password for root}
    MYSQL_DATABASE: ${MYSQL_DATABASE:-}
    MYSQL_USER: ${MYSQL_USER:-}
    MYSQL_PASSWORD: ${MYSQL_PASSWORD:-}
    TIDEWATER_CLUSTER_SECRET: ${TIDEWATER_CLUSTER_SECRET:?choose at least 32 random characters}
  healthcheck:
    test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:10080/health"]
    interval: 5s
    timeout: 5s
    start_period: 5m
  restart: unless-stopped
  # A stopping node finishes transactions and hands over its leaders.
  stop_grace_period: 90s

x-peers: &peers --peers=node1,node2,node3
# Without a limit, each node would size its caches for the whole machine.
x-memory: &memory --memory=${TIDEWATER_NODE_MEMORY:-2GiB}

services:
  node1:
    <<: *node
    hostname: node1
    command: [--host=node1, *peers, *memory]
    ports: ["127.0.0.1:3306:3306", "127.0.0.1:10080:10080"]
    volumes: ["node1:/var/lib/mysql"]
  node2:
    <<: *node
    hostname: node2
    command: [--host=node2, *peers, *memory]
    ports: ["127.0.0.1:3307:3306", "127.0.0.1:10081:10080"]
    volumes: ["node2:/var/lib/mysql"]
  node3:
    <<: *node
    hostname: node3
    command: [--host=node3, *peers, *memory]
    ports: ["127.0.0.1:3308:3306", "127.0.0.1:10082:10080"]
    volumes: ["node3:/var/lib/mysql"]

volumes:
  node1:
  node2:
  node3:
