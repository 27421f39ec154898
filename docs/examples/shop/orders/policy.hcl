service "orders"                { policy = "write" }
service_prefix ""               { policy = "read" }
node_prefix ""                  { policy = "read" }
appconfig_prefix "orders/"      { policy = "read" }
appconfig_prefix "application/" { policy = "read" }
