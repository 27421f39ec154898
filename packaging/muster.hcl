# Configuration of the Muster agent. The agent reads all .hcl and .json files in this directory.
# Check a change with "muster validate /etc/muster.d", then run "systemctl restart muster".

# The services of this machine stay in use while the agent restarts. "muster leave" takes them out.
leave_on_terminate      = false
skip_leave_on_interrupt = true

# The web UI, at http://127.0.0.1:8500/ui/.
#
# ui_config { enabled = true }

# Each port turns on an adapter for the clients of another system. Nacos also uses its port + 1000,
# and Polaris its port + 2. Other machines can reach an adapter only if it has an address.
#
# ports {
#   nacos         = 8848
#   eureka        = 8761
#   polaris       = 8091
#   apollo        = 8080
#   spring_config = 8888
#   etcd          = 2379
#   zookeeper     = 2181
#   xds           = 8502
# }
# addresses { nacos = "10.0.0.1" }

# One server for this machine alone. Other machines cannot reach it.
server           = true
bootstrap_expect = 1
bind_addr        = "127.0.0.1"
data_dir         = "/var/lib/muster/standalone"

# All agents of a cluster need the same gossip key, which keeps other machines out. Create it once, and
# install the file on each machine before the agent's first start in the cluster:
#
#   muster keygen -out=gossip.key
#   sudo install -o muster -m 600 -t /etc/muster.d gossip.key
#
# encrypt_file = "/etc/muster.d/gossip.key"

# To join a cluster as a client, replace the four settings above by the settings below. bind_addr is
# the address of this machine, and retry_join contains the addresses of the servers.
#
# data_dir   = "/var/lib/muster/cluster"
# bind_addr  = "10.0.1.7"
# retry_join = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]

# To create a cluster of three servers, replace the four settings on each server by the settings
# below. bind_addr is the address of the server itself.
#
# server           = true
# bootstrap_expect = 3
# data_dir         = "/var/lib/muster/cluster"
# bind_addr        = "10.0.0.1"
# retry_join       = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
