package osv

import (
	"fmt"
	"slices"
	"strings"

	cvss20 "github.com/pandatix/go-cvss/20"
	cvss30 "github.com/pandatix/go-cvss/30"
	cvss31 "github.com/pandatix/go-cvss/31"
	cvss40 "github.com/pandatix/go-cvss/40"
)

// Severity is a CVSS rating. Greater is worse.
type Severity uint8

// The severities. Indexes store their numbers.
const (
	Unrated Severity = iota
	Low
	Medium
	High
	Critical
)

func severityNames() []string { return []string{"unrated", "low", "medium", "high", "critical"} }

// String returns the severity's name in lower case.
func (s Severity) String() string { return severityNames()[min(s, Critical)] }

// ParseSeverity is the inverse of String. As a threshold, "any" is the same as "unrated".
func ParseSeverity(name string) (Severity, error) {
	i := slices.Index(severityNames(), name)
	if i < 0 && name != "any" {
		return 0, fmt.Errorf("%.20q is not a severity: want critical, high, medium, low or any", name)
	}
	return Severity(max(i, 0)), nil
}

// rate returns the highest CVSS score and its rating, or the database's own rating if that is
// higher. Malware is always critical.
func (r *record) rate(a *affected) (s Severity, score float64) {
	for _, v := range slices.Concat(r.Severity, a.Severity) {
		score = max(score, baseScore(v.Score))
	}
	for _, floor := range []float64{0.1, 4, 7, 9} {
		if score >= floor {
			s++
		}
	}
	if strings.HasPrefix(r.ID, "MAL-") {
		return Critical, score
	}
	label, _ := r.Database.Severity.(string)
	stated, _ := ParseSeverity(strings.Replace(strings.ToLower(label), "moderate", "medium", 1)) // otherwise unrated
	return max(s, stated), score
}

// baseScore returns 0 for anything but a CVSS vector.
func baseScore(vector string) float64 {
	if v, err := cvss31.ParseVector(vector); err == nil {
		return v.BaseScore()
	}
	if v, err := cvss40.ParseVector(vector); err == nil {
		return v.Score()
	}
	if v, err := cvss30.ParseVector(vector); err == nil {
		return v.BaseScore()
	}
	if v, err := cvss20.ParseVector(vector); err == nil {
		return v.BaseScore()
	}
	return 0
}
