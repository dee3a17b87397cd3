//go:build linux && (amd64 || arm64)

package sandbox

import (
	"fmt"
	"slices"
)

// Feature describes the availability of one isolation mechanism.
type Feature struct {
	Name string
	OK   bool
	// Detail gives the variant, or the reason that the feature is unavailable.
	Detail string
}

// Description holds the features that New detected. It never changes.
type Description struct {
	Level    Level
	Features []Feature
	// Warnings explain missing features and their consequences to an operator.
	Warnings []string
}

// Level returns the level of every instance on this machine.
func (s *Sandbox) Level() Level { return s.description.Level }

// LimitsMemory reports whether the kernel enforces Spec.Memory. If not, poll
// Process.Memory.
func (s *Sandbox) LimitsMemory() bool { return s.tree.version != 0 }

// Describe returns a copy of the detected features.
func (s *Sandbox) Describe() Description {
	d := s.description
	d.Features = slices.Clone(d.Features)
	d.Warnings = slices.Clone(d.Warnings)
	return d
}

func (s *Sandbox) warn(format string, args ...any) {
	s.description.Warnings = append(s.description.Warnings, fmt.Sprintf(format, args...))
}

// describe builds and logs the description of the chosen mode.
func (s *Sandbox) describe(failed []error) {
	network := s.jailPool.network || s.mode.userns
	memory := s.tree.version != 0
	d := &s.description
	d.Level = s.mode.level(network, memory)
	d.Features = append(s.mode.features(),
		Feature{Name: "network namespace", OK: network},
		Feature{Name: "memory limit by cgroup", OK: memory, Detail: s.tree.detail()})
	for _, err := range failed {
		s.warn("not available: %v", err)
	}
	if !s.mode.namespaces {
		s.warn("an instance that escapes its process group is killed only when the daemon restarts")
		s.warn("functions share the host's network")
	}
	if s.mode.landlock && !s.mode.uids && landlockABI() < landlockUnixABI {
		s.warn("functions can connect to each other's Unix sockets: this kernel's landlock does not cover them")
	}
	if d.Level == LevelNone {
		s.warn("functions can read every file that the daemon can, including its data directory")
	}
	s.log.Info().Stringer("level", d.Level).Str("mode", s.mode.name).Msg("sandbox detected")
	for _, warning := range d.Warnings {
		s.log.Warn().Str("reason", warning).Msg("sandbox is weaker than it could be")
	}
}

// detail returns the cgroup version in use.
func (t cgroupTree) detail() string {
	if t.version == 0 {
		return ""
	}
	return fmt.Sprintf("version %d", t.version)
}
