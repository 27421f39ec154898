"""An application with one of the clients for Python. Each keeps its values current with long polls."""

import os
import time

SERVER, ADDRESS = f"http://{os.environ['AGENT']}:8080", "192.0.2.1"

match os.environ["NAME"]:
    case "apollo-client-python":
        import apollo.apollo_client

        # This client has no setting for its address, and would open a socket to a public one to find it.
        apollo.apollo_client.init_ip = lambda: ADDRESS
        client = apollo.apollo_client.ApolloClient(
            config_url=SERVER, app_id="shop", enable_scheduled_updates=False, enable_long_pool_updates=True,
            auto_update_enabled=True, enable_dotenv=False)
    case "apollo-python":
        import apollo_python

        client = apollo_python.ApolloClient(app_id="shop", config_url=SERVER, client_ip=ADDRESS, log_level="ERROR")
    case "apollocfg":
        import apollocfg

        client = apollocfg.ApolloClient(app_id="shop", meta_server=SERVER, client_ip=ADDRESS)
        client.start()

while True:
    print(f"file {client.get_value('round')}\n", end="")
    time.sleep(0.5)
