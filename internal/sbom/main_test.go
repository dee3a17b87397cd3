package main

import (
	"runtime/debug"
	"slices"
	"testing"
)

func TestLibrariesAreNamedAsScannersExpect(t *testing.T) {
	t.Parallel()
	info := &debug.BuildInfo{GoVersion: "go1.26.1", Main: debug.Module{Path: "example.com/app"}, Deps: []*debug.Module{
		{Path: "example.com/app/client", Version: "v0.1.0"},
		{Path: "example.com/apple", Version: "v2.0.0+incompatible"},
	}}
	all, err := libraries(info, []string{"lib/LICENSE-uPlot-1.6.32"})
	var got []string
	for _, c := range all {
		got = append(got, c.PURL)
	}
	want := []string{"pkg:golang/stdlib@1.26.1", "pkg:golang/example.com/apple@v2.0.0%2Bincompatible", "pkg:npm/uplot@1.6.32"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	if _, err := libraries(info, []string{"lib/LICENSE-uPlot"}); err == nil {
		t.Error("a library without a version was accepted")
	}
}
