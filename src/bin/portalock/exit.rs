//! The exit statuses of the command. The build script reads this file too, for the manual pages.

/// The subcommand has succeeded. With `holders` and `wait`: the lock is free.
pub const OK: u8 = 0;
/// Another client holds the lock, and the time to wait is over.
pub const CONFLICT: u8 = 1;
/// Some members of a lock do not answer, so it is not known who holds it.
pub const UNCLEAR: u8 = 2;
/// The doctor has found that locks do not work, or are not safe.
pub const DANGER: u8 = 3;
/// The command line, or the server's URL, is wrong.
pub const USAGE: u8 = 64;
/// The key of the fencing counter holds something else.
pub const DATA: u8 = 65;
/// The file with the server's URL cannot be read.
pub const NO_INPUT: u8 = 66;
/// The server cannot be used: nothing listens there, it does not answer, or it answers with an
/// error. Or this process can open no more files.
pub const UNAVAILABLE: u8 = 69;
/// An error in portalock itself.
pub const SOFTWARE: u8 = 70;
/// Standard output cannot be written to.
pub const NO_OUTPUT: u8 = 74;
/// The lock was lost while the command ran, or the server has not confirmed the release.
pub const LOST: u8 = 75;
/// The server refuses the user, the password, or a command.
pub const NO_PERMISSION: u8 = 77;
/// The command exists, but cannot be run.
pub const NOT_EXECUTABLE: u8 = 126;
/// The command does not exist.
pub const NOT_FOUND: u8 = 127;
/// 128 + n: signal n has ended the command, or the wait.
pub const SIGNALLED: u8 = 128;
