service "warehouse"                                  { policy = "write" }
service_prefix "providers:shop."                     { policy = "write" }
service_prefix ""                                    { policy = "read" }
appconfig_prefix "warehouse/"                        { policy = "read" }
appconfig_prefix "Dubbo-Nacos-Test/"                 { policy = "read" }
appconfig_prefix "DUBBO_SERVICEDISCOVERY_MIGRATION/" { policy = "read" }
appconfig_prefix "dubbo/"                            { policy = "write" }
appconfig_prefix "mapping/"                          { policy = "write" }
