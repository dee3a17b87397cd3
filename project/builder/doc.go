// Package builder turns a function's directory or file into deployable artifacts. It
// reads covey.yaml, detects the runtime if necessary, runs the build, installs the
// dependencies and packages the result.
// `covey deploy` and `covey run` both use it, so local and deployed code are
// identical.
//
// It does not contact a cluster, and writes only to the output directory and its cache.
//
// A part is one of the archives of a package. Versions share parts as images share layers.
package builder
