service "prices"                { policy = "write" }
key_prefix "config/prices"      { policy = "read" }
key_prefix "config/application" { policy = "read" }
