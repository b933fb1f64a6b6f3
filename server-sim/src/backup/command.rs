//! The `backup` and `restore` commands.

/// A command that the program runs instead of serving.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Command {
    /// Copy the store to a new folder while the server keeps running
    Backup,
    /// Restore a backup to a new data directory or an empty NATS store
    Restore,
}

/// The flags that only `backup` or `restore` takes.
#[derive(Debug, Clone, Copy, Default, PartialEq, clap::Args)]
pub(crate) struct BackupFlags {
    /// With `backup`: check the files of an existing backup instead of taking one; needs no store
    #[arg(long, requires = "command")]
    pub verify: bool,
    /// With `backup` and --store: take an incomplete backup if NATS servers do not answer
    #[arg(long, requires = "command", conflicts_with = "verify")]
    pub skip_unreachable: bool,
    /// With `backup`: no effect, because an incomplete backup always exits with 1
    #[arg(long, requires = "command")]
    pub require_complete: bool,
    /// With `restore`: FOLDER is a data directory that was put back from a snapshot or a copy; keep its data, and make
    /// sure that new records get new ids
    #[arg(long, requires = "command")]
    pub in_place: bool,
}

impl BackupFlags {
    /// Refuses the flags with another command.
    pub(super) fn check(self, command: Command) -> Result<(), String> {
        if self.in_place && command != Command::Restore {
            return Err("--in-place belongs to the command `restore`; no backup was taken".to_owned());
        }
        let given = [
            ("--verify", self.verify),
            ("--skip-unreachable", self.skip_unreachable),
            ("--require-complete", self.require_complete),
        ];
        match given.into_iter().find(|(_, is_given)| *is_given && command != Command::Backup) {
            Some((flag, _)) => Err(format!("{flag} belongs to the command `backup`; nothing was restored")),
            None => Ok(()),
        }
    }
}

/// The arguments that the help of both commands lists.
const COMMON_ARGUMENTS: [&str; 9] = [
    "folder",
    "config_path",
    "data_dir",
    "store",
    "store_credentials_path",
    "store_tls_ca_path",
    "store_tls_cert_path",
    "store_tls_key_path",
    "log_level",
];

/// Restricts the help of the program to one command. All flags are still accepted.
pub(crate) fn with_help_of(command: Command, program: clap::Command) -> clap::Command {
    let (name, about, own): (_, _, &[&str]) = match command {
        Command::Backup => (
            "backup",
            "Copy a data directory or a NATS store to a new folder. The server can keep running.",
            &["verify", "skip_unreachable", "require_complete", "serve_damaged_log"],
        ),
        Command::Restore => (
            "restore",
            "Restore a backup to a new data directory or an empty NATS store. A backup of NATS needs a NATS store.",
            &["store_replicas", "in_place", "serve_damaged_log"],
        ),
    };
    let program = program
        .about(about)
        .long_about(None)
        .override_usage(format!("hstream-server {name} [OPTIONS] <FOLDER>"));
    program.mut_args(|argument| {
        let id = argument.get_id().as_str();
        let is_listed = COMMON_ARGUMENTS.contains(&id) || own.contains(&id);
        argument.hide(!is_listed)
    })
}
