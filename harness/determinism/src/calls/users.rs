//! The calls that set and read the ids of a process, for a container whose users are imitated.

use nix::libc::{self, user_regs_struct};
use squall_node::containers::imitation::{self, Imitated};

use super::{Next, Then, skip};
use crate::state::Call;

/// Handles such a call, which takes no time. `None` for any other call.
pub(super) fn enter(call: &Call) -> Option<Next> {
    imitation::calls().contains(&call.number()).then_some(())?;
    let Some(Imitated { result, moves }) = imitation::perform(call.thread.0, call.number(), call.args())
    else {
        return Some(Next::Resume);
    };
    let (value, entry) = (result.unwrap_or_else(|errno| -(errno as i64)), call.registers);
    let Some(credentials) = moves else { return Some(skip(call, value)) };
    let (orig_rax, rdi) = (libc::SYS_unshare as u64, libc::CLONE_NEWUSER as u64);
    call.thread.set_registers(user_regs_struct { orig_rax, rdi, ..entry });
    Some(Next::Return(Then::new(move |_, thread, _| {
        // Without the namespace, files still seem to be root's.
        let _ = credentials.map(thread.0);
        thread.set_registers(user_regs_struct { rax: value as u64, ..entry });
        Next::Resume
    })))
}
