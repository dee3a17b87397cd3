package cli

import "testing"

func TestOnlyATagIsARelease(t *testing.T) {
	t.Parallel()
	for version, tagged := range map[string]bool{
		"v0.1.0": true, "v1.2.0-rc.1": true, "v0.1.0-dirty": false, "v0.1.0+dirty": false, "v0.1.0-3-g0123456789ab": false,
		"v0.0.0-20270103120000-0123456789ab": false, "0123456789ab": false, "(devel)": false,
	} {
		if got := (buildInfo{Version: version}).release(); (got == version) != tagged {
			t.Errorf("the release of %s is %q", version, got)
		}
	}
}

func TestVulnerableToolchainIsNamed(t *testing.T) {
	t.Parallel()
	for toolchain, vulnerable := range map[string]bool{"go1.26.8": true, "go1.26.9 X:nodwarf5": true, "go1.26.11": true, "go1.26.12": false, "go1.27.0": false, "devel": false} {
		if got := (buildInfo{Go: toolchain}).warning(); (got != "") != vulnerable {
			t.Errorf("the warning for %s is %q", toolchain, got)
		}
	}
}
