package state

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/covey-dev/covey/internal/runtimeinfo"
)

// WorkerBucket returns the name of the bucket in which a Worker's engine keeps its data. Changing it loses that data.
func WorkerBucket(function FunctionName) string {
	const longest = 63 // as in S3
	name := string(function) + "-state"
	if len(name) <= longest {
		return name
	}
	return fmt.Sprintf("%.56s-%.3x", name, sha256.Sum256([]byte(name)))
}

// HoldsWorkerData reports whether a bucket is the [WorkerBucket] of a function that is a Worker in any version.
func (v *View) HoldsWorkerData(app AppName, bucket string) bool {
	isWorker := func(ver *Version) bool { return runtimeinfo.Of(ver.Config.GetRuntime()).Wrangler }
	return slices.ContainsFunc(v.StoredFunctions(app), func(f *Function) bool {
		return WorkerBucket(f.Name) == bucket && slices.ContainsFunc(f.Versions, isWorker)
	})
}
