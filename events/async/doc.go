// Package async accepts asynchronous calls and reports their status.
//
// An accepted call is on disk on a majority of replicas. It waits in its function's
// queue until package dispatch processes it. Its status is available by ID until a day
// after it finishes.
package async
