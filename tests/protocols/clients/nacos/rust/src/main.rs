//! Runs the crate nacos-sdk against the agent that `../run` has started.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use nacos_sdk::api::config::{ConfigChangeListener, ConfigResponse, ConfigServiceBuilder};
use nacos_sdk::api::error::Error;
use nacos_sdk::api::naming::{
    NamingChangeEvent, NamingEventListener, NamingServiceBuilder, ServiceInstance,
};
use nacos_sdk::api::props::ClientProps;

/// Passes on contents of files, and the addresses of instances.
struct Listener(Sender<String>);

impl ConfigChangeListener for Listener {
    fn notify(&self, file: ConfigResponse) {
        let _ = self.0.send(file.content().clone());
    }
}

impl NamingEventListener for Listener {
    fn event(&self, event: Arc<NamingChangeEvent>) {
        let _ = self.0.send(event.instances.iter().flatten().map(|it| it.ip()).collect());
    }
}

fn wait_for(events: &Receiver<String>, wanted: &str) {
    while events.recv_timeout(Duration::from_secs(60)).expect(wanted) != wanted {}
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let settings = ClientProps::new().server_addr("127.0.0.1:8848").namespace("rust");
    let settings = settings.auth_username("ann").auth_password("correct horse");
    let (report, events) = channel();
    let listener = Arc::new(Listener(report));

    let files =
        ConfigServiceBuilder::new(settings.clone()).enable_auth_plugin_http().build().await?;
    let (name, group) = (|| "app.yml".to_owned(), || "shop".to_owned());
    assert!(matches!(files.get_config(name(), group()).await, Err(Error::ConfigNotFound(_))));
    files.add_listener(name(), group(), listener.clone()).await?;
    assert!(files.publish_config(name(), group(), "a: 1".to_owned(), None).await?);
    wait_for(&events, "a: 1");

    let naming = NamingServiceBuilder::new(settings).enable_auth_plugin_http().build().await?;
    let instance = ServiceInstance { ip: "192.0.2.1".to_owned(), port: 80, ..Default::default() };
    naming.subscribe("web".to_owned(), None, Vec::new(), listener).await?;
    naming.register_instance("web".to_owned(), None, instance.clone()).await?;
    wait_for(&events, "192.0.2.1");
    naming.deregister_instance("web".to_owned(), None, instance).await?;
    assert!(naming.get_all_instances("web".to_owned(), None, Vec::new(), false).await?.is_empty());
    println!("nacos-sdk for Rust: passed");
    Ok(())
}
