# Defaults of a container without a command. As flags, they would override CONSUL_BIND_INTERFACE and the
# files in /etc/muster.d.
bind_addr = "127.0.0.1"

ui_config {
  enabled = true
}
