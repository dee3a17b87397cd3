// Package build turns a function's directory or file into deployable artifacts. It
// reads covey.yaml, detects the runtime if necessary, runs the build and packages the
// result. `covey deploy` and `covey run` both use it, so local and deployed code are
// identical.
//
// It does not contact a cluster, and writes only to the given output directory.
package build
