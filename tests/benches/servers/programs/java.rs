//! The command lines of the servers of Nacos, Eureka and Spring Cloud Config.
//!
//! Each runs alone, with Java's default compiler and garbage collector. Like Muster, it writes no
//! access log, and keeps connections open.

use std::path::Path;
use std::process::Command;

use crate::programs::program::{Kind, Program};

/// Distance from the HTTP port of Nacos to its gRPC port.
pub(super) const NACOS_GRPC_OFFSET: u16 = 1_000;

/// Returns the command that starts a server. Config Server serves the files in `dir`.
pub(super) fn command(program: &Program, port: u16, dir: &Path) -> Command {
    let mut command = Command::new("java");
    command.current_dir(dir).arg(format!("-Duser.home={}", dir.display()));
    command.arg(format!("-Dserver.port={port}")).args([
        // The heap that the start script of Nacos gives to a single server.
        "-Xmx512m",
        "-Djdk.net.hosts.file=/etc/hosts",
        "-Dserver.address=127.0.0.1",
        "-Dserver.tomcat.accesslog.enabled=false",
        "-Dserver.tomcat.max-keep-alive-requests=-1",
        "-Dlogging.level.root=WARN",
    ]);
    match program.kind {
        Kind::Nacos => command.arg(format!("-Dnacos.home={}", dir.display())).args([
            "-Dnacos.standalone=true",
            "-Ddb.pool.config.connectionTimeout=30000",
            "-Dnacos.server.ip=127.0.0.1",
            "--add-opens=java.base/java.lang=ALL-UNNAMED",
            "--add-opens=java.base/java.lang.reflect=ALL-UNNAMED",
            "--add-opens=java.base/java.util=ALL-UNNAMED",
        ]),
        // A server that finds only itself in this list replicates nothing.
        Kind::Eureka => command
            .arg(format!("-Deureka.client.serviceUrl.defaultZone=http://127.0.0.1:{port}/eureka/"))
            .args([
                "-Deureka.instance.hostname=127.0.0.1",
                "-Deureka.client.register-with-eureka=false",
                "-Deureka.client.fetch-registry=false",
            ]),
        _ => command.arg("-Dspring.profiles.active=native").arg(format!(
            "-Dspring.cloud.config.server.native.search-locations=file:{}/",
            dir.display()
        )),
    };
    command.arg("-jar").arg(&program.path);
    command
}
