//! KILL.

use tidewater_parser::ast::Kill;
use tidewater_types::{Datum, ErrorCode, SqlError};

use crate::error::sql_error;
use crate::processes::{KillTarget, Killed, Killer};
use crate::result::OkResult;
use crate::session::Session;

impl Session {
    pub(crate) async fn run_kill(&mut self, kill: &Kill) -> Result<OkResult, SqlError> {
        let (value, _) = self.evaluate(&kill.id).await?;
        let id = match value {
            Datum::Int(id) => u64::try_from(id).unwrap_or(0),
            Datum::UInt(id) => id,
            value => tidewater_statement::datum_text(&value).parse().unwrap_or(0),
        };
        let target = if kill.query { KillTarget::Query } else { KillTarget::Connection };
        self.kill_process(id, target).await?;
        Ok(self.env.ok())
    }

    /// KILL and COM_PROCESS_KILL, of connections to any SQL node.
    pub async fn kill_process(&mut self, id: u64, target: KillTarget) -> Result<(), SqlError> {
        let (is_admin, spares_system_users) =
            (self.is_connection_administrator(), !self.env.privileges().is_system_user());
        let killer = Killer { target, user: self.env.options.user.clone(), is_admin, spares_system_users };
        match self.env.db.kill(id, killer).await? {
            Killed::Done => Ok(()),
            Killed::Unknown => Err(sql_error(ErrorCode::NoSuchThread, format!("Unknown thread id: {id}"))),
            Killed::Denied => {
                Err(sql_error(ErrorCode::KillDeniedError, format!("You are not owner of thread {id}")))
            }
        }
    }
}
