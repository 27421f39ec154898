//! Adds the completion to the configuration files of shells, and removes it.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use cmdline::{CommandResult, input, out};
use rt::os::HOME_VARIABLE;

/// Files that bash reads at its start. Only the first one that exists is changed.
const BASH: [&str; 4] = [".bashrc", ".bash_profile", ".bash_login", ".profile"];

/// A configuration file of a shell, and the line in it that enables the completion.
#[derive(Debug, PartialEq, Eq)]
struct ShellFile {
    shell: &'static str,
    file: PathBuf,
    line: &'static str,
}

/// Adds the completion to all shells that have a configuration file.
pub(in crate::commands) fn install() -> CommandResult {
    let places = places(&Directories::from_environment()?);
    if places.is_empty() {
        return Err("no configuration file of bash, zsh or fish was found".into());
    }
    for place in places {
        out::line(match place.add()? {
            true => format!("{}: added to {}", place.shell, place.file.display()),
            false => format!("{}: already in {}", place.shell, place.file.display()),
        });
    }
    Ok(())
}

/// Removes the completion from all shells.
pub(in crate::commands) fn uninstall() -> CommandResult {
    for place in places(&Directories::from_environment()?) {
        if place.remove()? {
            out::line(format!("{}: removed from {}", place.shell, place.file.display()));
        }
    }
    Ok(())
}

/// Directories with the configuration files of the user.
struct Directories {
    home: PathBuf,
    zsh: PathBuf,
    fish: PathBuf,
}

impl Directories {
    #[expect(clippy::disallowed_methods, reason = "the environment says where the files are")]
    fn from_environment() -> Result<Self, String> {
        let path = |name| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
        let home = path(HOME_VARIABLE)
            .ok_or_else(|| format!("the environment variable {HOME_VARIABLE} is not set"))?;
        let config = path("XDG_CONFIG_HOME").unwrap_or_else(|| home.join(".config"));
        let zsh = path("ZDOTDIR").unwrap_or_else(|| home.clone());
        Ok(Self { home, zsh, fish: config.join("fish") })
    }
}

fn places(directories: &Directories) -> Vec<ShellFile> {
    let Directories { home, zsh, fish } = directories;
    let bash = BASH.iter().map(|name| home.join(name)).find(|file| file.exists());
    let bash = bash.map(|file| ShellFile {
        shell: "bash",
        file,
        line: "command -v muster >/dev/null && eval \"$(muster completion bash)\"",
    });
    let zsh = Some(zsh.join(".zshrc")).filter(|file| file.exists()).map(|file| ShellFile {
        shell: "zsh",
        file,
        line: "command -v muster >/dev/null && eval \"$(muster completion zsh)\"",
    });
    let fish = fish.is_dir().then(|| ShellFile {
        shell: "fish",
        file: fish.join("completions/muster.fish"),
        line: "muster completion fish | source",
    });
    [bash, zsh, fish].into_iter().flatten().collect()
}

impl ShellFile {
    /// Returns the content of the file; empty if it does not exist.
    fn text(&self) -> Result<String, String> {
        match input::file(&self.file, input::BYTES_MAX) {
            Ok(bytes) => String::from_utf8(bytes)
                .map_err(|_| format!("{} is not UTF-8, so it is not changed", self.file.display())),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(String::new()),
            Err(error) => Err(format!("cannot read {}: {error}", self.file.display())),
        }
    }

    /// Appends the line. Returns false if the file has it already.
    fn add(&self) -> Result<bool, String> {
        let text = self.text()?;
        if text.lines().any(|line| line == self.line) {
            return Ok(false);
        }
        let failed = |error| format!("cannot write {}: {error}", self.file.display());
        if let Some(folder) = self.file.parent() {
            fs::create_dir_all(folder).map_err(failed)?;
        }
        let newline = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
        let mut file =
            OpenOptions::new().append(true).create(true).open(&self.file).map_err(failed)?;
        file.write_all(format!("{newline}{}\n", self.line).as_bytes()).map_err(failed)?;
        Ok(true)
    }

    /// Removes the line. Also removes the file of fish if nothing else is in it, because fish has a
    /// separate file for each program. Returns false if there is no such line.
    fn remove(&self) -> Result<bool, String> {
        let text = self.text()?;
        let kept: String = text
            .split_inclusive('\n')
            .filter(|line| line.trim_end_matches('\n') != self.line)
            .collect();
        if kept.len() == text.len() {
            return Ok(false);
        }
        let removed = match kept.is_empty() && self.shell == "fish" {
            true => fs::remove_file(&self.file),
            false => replace(&self.file, &kept),
        };
        removed.map_err(|error| format!("cannot change {}: {error}", self.file.display()))?;
        Ok(true)
    }
}

/// Replaces the content of a file. If that fails, the old content stays complete. If the path is a
/// symbolic link, replaces the file to which the link points.
fn replace(file: &Path, text: &str) -> std::io::Result<()> {
    let file = fs::canonicalize(file)?;
    let new = rt::disk::FileReplacement::begin(&file, "muster-new")?;
    new.file.set_permissions(fs::metadata(&file)?.permissions())?;
    new.finish(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_is_added_once_and_removed_without_a_trace() {
        let dir = tempfile::tempdir().expect("a directory");
        let home = dir.path().to_owned();
        let directories =
            Directories { home: home.clone(), zsh: home.clone(), fish: home.join("fish") };
        assert_eq!(places(&directories), [], "no shell is configured");
        fs::write(home.join("dotfiles"), "alias l=ls").expect("written");
        std::os::unix::fs::symlink("dotfiles", home.join(".bashrc")).expect("linked");
        fs::write(home.join(".profile"), "").expect("written");
        fs::write(home.join(".zshrc"), "").expect("written");
        fs::create_dir(home.join("fish")).expect("made");
        let places = places(&directories);
        let shells: Vec<&str> = places.iter().map(|place| place.shell).collect();
        assert_eq!(shells, ["bash", "zsh", "fish"]);
        for place in &places {
            let before = place.text().expect("readable");
            assert_eq!((place.add(), place.add()), (Ok(true), Ok(false)), "{place:?}");
            let text = place.text().expect("readable");
            assert!(text.ends_with(&format!("{}\n", place.line)), "{text}");
            assert_eq!((place.remove(), place.remove()), (Ok(true), Ok(false)), "{place:?}");
            assert_eq!(place.text().expect("readable").trim_end(), before);
        }
        assert!(home.join(".bashrc").is_symlink());
        assert_eq!(fs::read_to_string(home.join("dotfiles")).expect("kept"), "alias l=ls\n");
    }
}
