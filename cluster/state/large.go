package state

import "github.com/covey-dev/covey/cluster/clusterpb"

// largePackage is the stored size from which a node needs seconds to prepare a package. A small
// model with its runtime has that size, and few web apps do.
const largePackage = 48 << 20

// StoredSize returns the bytes of an artifact with its [Parts].
func StoredSize(a *clusterpb.Artifact) uint64 {
	size := a.GetSize()
	for _, part := range Parts(a) {
		size += part.GetSize()
	}
	return size
}

// IsLarge reports whether a version's code is an image, or a package that is as slow to prepare.
func IsLarge(cfg *clusterpb.VersionConfig) bool {
	artifacts := cfg.GetArtifacts()
	return IsImage(cfg) || len(artifacts) > 0 && StoredSize(artifacts[0]) >= largePackage
}

// RingHash is [Version.PlacementHash] for calls. It treats a large package like an image. [Split] must not,
// because replicas of every build have to agree on its result.
func (v *Version) RingHash() uint64 {
	if IsLarge(v.Config) {
		return VersionKey{App: v.Key.App, Function: v.Key.Function}.Hash()
	}
	return v.Hash
}
