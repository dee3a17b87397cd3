// Package cli implements the `covey` command: its cobra command tree, its configuration
// from flags, environment and file, and its output.
//
// Data goes to standard output and everything else to standard error. No command
// prompts or requires a terminal, and progress bars appear only on a terminal. The exit
// codes in exit.go are part of the public interface.
//
// A context is a cluster's addresses, CA and token, which `covey login` stores on the user's computer.
package cli
