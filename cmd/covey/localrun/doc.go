// Package localrun supports `covey run`. It runs a real single-node cluster inside the
// process, serves one function at the root of a loopback address, and watches files.
package localrun
