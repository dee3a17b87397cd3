// Package async accepts asynchronous calls and reports their status.
//
// An accepted call is on disk on a majority of replicas. It waits in its function's
// queue until package dispatch processes it. Its status is available by ID until its
// result expires. accept.go has the way in, and package events/store the way in which every call ends.
package async
