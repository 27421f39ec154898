# Three servers and a client agent, with the web UI at http://127.0.0.1:8500/ui/.
# Apart from the name of the image and encrypt_file, this is a file for Consul. See ../operating/compose.md.

x-agent: &agent
  image: muster
  restart: unless-stopped
  environment:
    CONSUL_BIND_INTERFACE: eth0
    CONSUL_LOCAL_CONFIG: '{"retry_join": ["server1", "server2", "server3"], "encrypt_file": "/consul/config/gossip.key"}'
  healthcheck:
    test: ["CMD", "consul", "catalog", "nodes"]
    interval: 10s

services:
  server1:
    <<: *agent
    command: agent -server -bootstrap-expect=3 -node=server1
    volumes: ["server1:/consul/data", "muster-key:/consul/config:ro"]

  server2:
    <<: *agent
    command: agent -server -bootstrap-expect=3 -node=server2
    volumes: ["server2:/consul/data", "muster-key:/consul/config:ro"]

  server3:
    <<: *agent
    command: agent -server -bootstrap-expect=3 -node=server3
    volumes: ["server3:/consul/data", "muster-key:/consul/config:ro"]

  client:
    <<: *agent
    command: agent -node=client -client=0.0.0.0 -ui
    volumes: ["client:/consul/data", "muster-key:/consul/config:ro"]
    ports: ["127.0.0.1:8500:8500", "127.0.0.1:8600:8600/udp"]

volumes:
  server1:
  server2:
  server3:
  client:
  muster-key:
    external: true
