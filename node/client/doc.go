// Package client is an HTTP client for a Covey cluster. It takes the addresses of
// several nodes and works as long as one of them responds. It skips a node that has failed or
// gone silent, until a probe in the background succeeds.
//
// It covers the whole API. A program that only calls functions needs just [github.com/covey-dev/covey/node/client/caller].
//
// Retries reuse the request ID. A call that is known not to have started is retried on
// another node. If the outcome is unknown, because the connection broke after the
// request was written, the retry is marked so that it runs only if the function is
// declared idempotent. The caller therefore gets a response, a definite error or
// [*UnknownOutcomeError], and a non-idempotent function never runs twice.
//
// A Client is safe for concurrent use.
package client
