// Package memory limits the coordinator state that clients can create: groups, members, offsets
// with their metadata, and transactional IDs. The server has one [Account] with one limit.
//
// This state is reloaded on every start, so the limit is enforced when the state is created.
// Package coordinator reserves memory before a change and charges the actual usage afterwards. The
// account therefore equals the sum of the usage that the entities report, also after a restart.
// costs.go has the size estimates.
//
// Existing clients keep working at the limit:
//
//   - New groups and transactional IDs cannot use the last tenth of the limit, which is reserved
//     for existing ones.
//   - Members and open transactions may always use a tenth of the limit, so that consumers can
//     rejoin and producers can start their next transaction. The total may exceed the limit by that
//     amount.
//   - Replacing state with state of about the same size is never rejected. Neither is loading
//     stored state.
//
// A user may have a limit too, to which the same rules apply. Package coordinator knows which user
// owns a group or a transactional ID.
package memory
