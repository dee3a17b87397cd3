// Package logs captures the output of instances and keeps it on the node's disk.
//
// A [Store] has one log per function, bounded in rate. They share one budget of disk space. A line
// that cannot be stored is counted and dropped, so a full disk does not stop functions.
//
// An [Instance] reads the output of one instance and attributes each line to a call.
// Add its streams with Pipe, Adopt or Writer, call Start once the process runs, put Begin
// and End around each call, and call Close when the process is gone.
package logs
