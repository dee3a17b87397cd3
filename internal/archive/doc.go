// Package archive packs a function's directory into a zip file and unpacks it on a
// node.
//
// Packing is reproducible: the same files always produce the same digest. Names are
// sorted, timestamps are fixed, modes are 0444 or 0555, and common clutter is excluded
// (see Options). Compression uses a pure Go library pinned in go.mod, because the
// standard library's output changes between Go releases. Uncompressed archives would
// avoid that dependency, but code is replicated to every node and text shrinks to a
// third. A test pins the digest of a fixed directory to catch library changes. Such a
// change costs one extra upload of unchanged code.
//
// Unpacking treats the archive as untrusted. It validates the whole archive first,
// writes only beneath an os.Root, creates symbolic links last, and leaves nothing
// behind on failure.
package archive
