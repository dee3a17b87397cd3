// Package image unpacks the layers of container images into directories that the sandbox
// mounts with overlayfs. It reads configs and layers from the blob store, and mounts
// nothing itself. The same store holds unpacked and compiled code; see [Recipe].
//
// The mounted layers show the tree that applying their archives in order would give, with
// three exceptions: it has no devices, no extended attributes, and no setuid or setgid
// files. A daemon that runs as root keeps the image's owners and marks opaque directories
// with trusted.overlay.opaque. Any other daemon owns all files and uses user.overlay.opaque.
//
// An archive may refer to the layers below it, through a link or by leaving out a parent
// directory. An unpacked layer is therefore named after its own blob and all blobs below
// it. A config has no say in that name, so a false one cannot affect another image.
//
// Unpacked layers are never synced to disk, which would delay Raft's writes. They survive
// a restart of the daemon, and are unpacked again after a restart of the machine.
package image
