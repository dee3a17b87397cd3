package workload

import "testing"

// BenchmarkAzure measures the call generation rate.
func BenchmarkAzure(b *testing.B) {
	for _, functions := range []int{1000, 10000} {
		b.Run(map[int]string{1000: "functions=1000", 10000: "functions=10000"}[functions], func(b *testing.B) {
			walk(b, must(b)(Azure(Config{Seed: 1, Functions: functions, CPUs: 1 << 20})))
		})
	}
}

// walk takes one call per iteration.
func walk(b *testing.B, w Workload) {
	b.ReportAllocs()
	b.ResetTimer()
	n := 0
	for n < b.N {
		w.Calls(func(Call) bool { n++; return n < b.N })
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds()/1e6, "Mcalls/s")
}
