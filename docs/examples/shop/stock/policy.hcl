service "stock"                                      { policy = "write" }
service_prefix ""                                    { policy = "read" }
appconfig_prefix "stock/"                            { policy = "read" }
appconfig_prefix "Dubbo-Nacos-Test/"                 { policy = "read" }
appconfig_prefix "DUBBO_SERVICEDISCOVERY_MIGRATION/" { policy = "read" }
appconfig_prefix "dubbo/"                            { policy = "write" }
appconfig_prefix "mapping/"                          { policy = "read" }
