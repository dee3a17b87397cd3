// Package state is the cluster's replicated state machine. It holds apps, functions,
// versions, aliases, assignments, limits, tokens, members, usage and the features in use.
// Voters, standbys and observers all build it from the same log.
//
// The state is a pure function of that log. It uses no clock, randomness, environment,
// I/O, goroutines or logging, and never depends on map order. The proposer chooses
// times, IDs and defaults and puts them in the command. A refusal is a deterministic
// value in the Result. A Store halts (see HaltError) only on an entry that it cannot
// apply, because skipping it would make replicas diverge.
//
// # The leader judges, and replicas store
//
// The leader checks ranges, syntax and combinations with View.Admit, before it proposes a command.
// Apply checks only what depends on the order of commands: existence, revisions, references and
// counts. It takes its limits and retention periods from the command; see bounds.go. A build may
// therefore change any limit; see docs/adr/0087-the-leader-judges.md.
//
// Changing what a command does, such as how shares are split, is still a protocol change. Apply the
// new rule only to commands that set a new field, which older builds never get; see
// docs/adr/0080-features.md.
//
// # Reading
//
// A View is an immutable state, obtained with one atomic load. Everything reachable
// from it is shared and read-only.
//
// # Resources
//
// Triggers, sources, secrets and the other kinds in clusterpb.Resource share the commands Put
// and Delete. Each kind is declared once, as a table; see table.go and docs/contributing.md.
//
// # Adding a command
//
// Add a message to command.proto and its oneof, a case to problems.command, a handler in
// txn.dispatch, and a case to drawCommand in the property tests. Add any
// new data to the snapshot in the same change.
//
// # Retention
//
//   - The newest KeepVersions versions of a function are kept, plus any that an alias
//     points to. A deploy drops the rest with their assignments.
//   - A deleted function's last version number and a removed node's ID are kept
//     forever, so that neither is reused.
//   - Command results are kept for ten minutes of state time, up to 8192 of them. A
//     retry within that window changes nothing.
//   - Usage is kept per hour for 35 days and per day for 400 days.
//   - Expired tokens are kept for a week, so that users can see why one stopped
//     working.
//
// # Terms
//
//   - A dormant function only holds versions for a past or coming release.
//   - A sidelined version has single_version and is not live, and so must not run.
//   - A state bucket is the bucket in which a function's instances keep their data.
//   - Bounds are the counts and retention periods that the leader sends with an entry, so that replicas of any build
//     agree.
package state
