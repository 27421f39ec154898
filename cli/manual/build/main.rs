//! Packs the manual into the program: each page that the index leads to, and the files that these link to.
//!
//! It writes `contents.rs`, with the tables `PAGES` and `FILES`.

mod links;
mod markdown;

use std::error::Error;
use std::fmt::Write as _;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::DeflateEncoder;

use self::links::{INDEX, LinkResolver, READMES};

#[expect(clippy::print_stdout, reason = "cargo reads its instructions there")]
fn main() -> Result<(), Box<dyn Error>> {
    #[expect(clippy::disallowed_methods, reason = "cargo names its folders in the environment")]
    let folder = |name| std::env::var(name).map(PathBuf::from);
    let root = folder("CARGO_MANIFEST_DIR")?.join("../..");
    let out = folder("OUT_DIR")?;
    for source in READMES.iter().map(|(path, _)| *path).chain(["docs"]) {
        println!("cargo::rerun-if-changed=../../{source}");
    }

    let mut links = LinkResolver::new(&root);
    links.pages.push(INDEX.to_owned());
    let mut pages = Vec::new();
    while let Some(path) = links.pages.get(pages.len()).cloned() {
        let source = fs::read_to_string(root.join(&path))?;
        let page = markdown::parse(&source, |target| links.resolve(&path, target));

        let packed = out.join(format!("{}.deflate", pages.len()));
        write_packed(&packed, &serde_json::to_vec(&page.nodes)?)?;
        pages.push((links::page_name(&path), page.title, packed));
    }
    // A short name means the first page that has it, which should be the original.
    pages.sort_by_key(|(name, ..)| name.starts_with("zh-CN/"));

    let mut table = String::from("static PAGES: &[Page] = &[\n");
    for (name, title, packed) in pages {
        writeln!(
            table,
            "Page {{ name: {name:?}, title: {title:?}, packed: include_bytes!({packed:?}) }},"
        )?;
    }
    table.push_str("];\nstatic FILES: &[(&str, &[u8])] = &[\n");
    for name in &links.files {
        writeln!(table, "({name:?}, include_bytes!({:?})),", root.join("docs").join(name))?;
    }
    Ok(fs::write(out.join("contents.rs"), table + "];\n")?)
}

fn write_packed(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    let mut encoder = DeflateEncoder::new(fs::File::create(path)?, Compression::default());
    encoder.write_all(bytes)?;
    encoder.finish().map(drop)
}
