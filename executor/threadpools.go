package executor

import (
	"maps"
	"strings"

	"github.com/covey-dev/covey/internal/runtimeinfo"
)

// singleThreaded returns the variables that give native libraries one thread instead of one for each CPU.
// Without them, a call on each of 32 CPUs runs 1,024 threads. Ray sets the first, which PyTorch, OpenBLAS,
// MKL and ImageMagick obey. Tesseract ignores it, and obeys the second.
func singleThreaded() map[string]string {
	return map[string]string{
		"OMP_NUM_THREADS": "1", "OMP_THREAD_LIMIT": "1", "ORT_INTRA_OP_NUM_THREADS": "1", "TF_NUM_INTRAOP_THREADS": "1",
		"RAYON_NUM_THREADS": "1", "POLARS_MAX_THREADS": "1", "TOKENIZERS_PARALLELISM": "false",
	}
}

// sizeThreadPools adds singleThreaded to the defaults of a function that gets more CPUs through more processes.
// A function or an image that sizes any pool gets none of them, because OMP_THREAD_LIMIT would cap its choice.
func sizeThreadPools(spec *Spec, defaults, own map[string]string) {
	if spec.traits().Sharing == runtimeinfo.Shared && spec.Concurrency != 1 {
		return
	}
	for _, variables := range []map[string]string{defaults, own} {
		for name := range variables {
			if strings.HasSuffix(name, "_NUM_THREADS") || name == "OMP_THREAD_LIMIT" {
				return
			}
		}
	}
	added := singleThreaded()
	maps.Copy(added, defaults)
	maps.Copy(defaults, added)
}
