// Package lambda is the runtime for unmodified AWS Lambda packages. Its process can be
// prewarmed. Once it is assigned a function, it starts the function's program as a
// child and serves it the Lambda Runtime API (2018-06-01) on a loopback port in the
// sandbox.
//
// The program is either the package's bootstrap or an interpreter running a runtime
// interface client: AWS's if the package or node has it, and ours otherwise. program.go
// selects the program, environment.go builds its environment, and api.go serves the
// API. The Java and .NET clients ship as source, which compile.go compiles on the node.
//
// An invocation finishes when its response is complete, without waiting for the next
// poll. If the program exits during a call, this process exits with the same status so
// that the node sees a crashed instance. If it exits between calls, it is restarted, as
// on AWS.
//
// With preload, this process replaces itself with Python, which serves the node directly with
// the workers of the runtime python. See preload.go.
package lambda
