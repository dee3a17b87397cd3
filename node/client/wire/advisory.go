package wire

import (
	"cmp"
	"fmt"
	"time"
)

// AdvisoryData describes the cluster's advisories for one ecosystem.
type AdvisoryData struct {
	Ecosystem string `json:"ecosystem"`
	// Status is "current", "old" or "missing".
	Status  string `json:"status" enum:"current,old,missing"`
	Records uint64 `json:"records,omitempty"`
	// Newest is the latest modification of a record.
	Newest time.Time `json:"newest,omitzero"`
}

// AdvisoryImport replaces the data of some ecosystems, all or none.
type AdvisoryImport struct {
	// Digests identifies uploaded indexes, one per ecosystem.
	Digests []string `json:"digests"`
	// Force accepts data that is older or much smaller than the cluster's.
	Force bool `json:"force,omitempty"`
}

// AdvisoryPolicy says which vulnerabilities block an app's deploys.
type AdvisoryPolicy struct {
	// FailOn is the lowest severity that blocks: critical, high, medium, low or any.
	FailOn string `json:"fail_on,omitempty"`
	// Exceptions has at most 200 items.
	Exceptions []AdvisoryException `json:"exceptions,omitempty"`
}

// AdvisoryException accepts a vulnerability for a limited time.
type AdvisoryException struct {
	// ID is any of the advisory's names.
	ID      string    `json:"id"`
	Reason  string    `json:"reason"`
	Expires time.Time `json:"expires"`
}

// Scan is the result of matching a version's packages against the advisories. A version is
// free of known vulnerabilities only if Vulnerabilities, Unchecked, Old and Uncovered are all empty.
type Scan struct {
	App      string `json:"app"`
	Function string `json:"function"`
	Version  uint64 `json:"version"`
	// Packages is the number of packages that were checked.
	Packages int `json:"packages"`
	// Vulnerabilities has the most severe first, and those with an exception last. Omitted
	// counts those beyond the list's limit.
	Vulnerabilities []Vulnerability `json:"vulnerabilities,omitempty"`
	Omitted         int             `json:"omitted,omitempty"`
	// Unchecked says why some packages were not checked, and Old which data is out of date.
	Unchecked []string `json:"unchecked,omitempty"`
	Old       []string `json:"old,omitempty"`
	// Uncovered names the parts that no scan can check, such as native code. They fail no threshold.
	Uncovered []string `json:"uncovered,omitempty"`
}

// Vulnerability is an advisory that affects a package.
type Vulnerability struct {
	ID      string   `json:"id"`
	Aliases []string `json:"aliases,omitempty"`
	Summary string   `json:"summary,omitempty"`
	// Severity is critical, high, medium, low or unrated. Score is the CVSS score, if any.
	Severity string  `json:"severity" enum:"critical,high,medium,low,unrated"`
	Score    float64 `json:"score,omitempty"`

	Ecosystem string `json:"ecosystem"`
	Package   string `json:"package"`
	Version   string `json:"version"`
	// Fixed is the next version without the vulnerability, if one is known.
	Fixed string `json:"fixed,omitempty"`
	// Path locates the package in the code or, if Provided is set, in the cluster's [AWSSDK].
	Path     string `json:"path,omitempty"`
	Provided bool   `json:"provided,omitempty"`
	// Uncertain is set if the package's version is invalid, or its Maven group is a guess.
	Uncertain bool `json:"uncertain,omitempty"`
	// Exception is set while the app accepts the vulnerability.
	Exception *AdvisoryException `json:"exception,omitempty"`
}

// String describes the vulnerability in one line.
func (v Vulnerability) String() string {
	where := ""
	has := "has"
	fix := "no fix is known"
	if v.Provided {
		where = " (from covey runtime aws-sdk)"
	}
	if v.Uncertain {
		has = "may have"
	}
	if v.Fixed != "" {
		fix = "fixed in " + v.Fixed
	}
	return fmt.Sprintf("%s %s%s %s %s (%s), %s", v.Package, cmp.Or(v.Version, "of unknown version"), where, has, v.ID, v.Severity, fix)
}
