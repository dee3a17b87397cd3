package state

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

const (
	maxSecrets = 20_000
	// MaxSecretBytes limits a secret's value.
	MaxSecretBytes = 32 << 10
	// maxVersionSecrets limits the secrets that one version names.
	maxVersionSecrets = 64
	// sealOverhead is more than sealing adds to a value.
	sealOverhead = 128
)

func secretTable() table[*clusterpb.Secret] {
	return table[*clusterpb.Secret]{
		max: (*clusterpb.Bounds).GetSecrets,
		admit: func(_ txn, old, s *clusterpb.Secret) *clusterpb.Refusal {
			if slices.Equal(old.GetSealed(), s.GetSealed()) { // the same value replaces no instances
				s.Revision = old.GetRevision()
				s.UpdatedUnixMs = old.GetUpdatedUnixMs()
			}
			return nil
		},
		users: func(v *View, s *clusterpb.Secret) (users []string) {
			for _, name := range v.SecretUsers(AppName(s.GetApp()))[s.GetName()] {
				users = append(users, "function/"+name)
			}
			for _, c := range v.Engines(AppName(s.GetApp())) {
				if c.GetPasswordSecret() == s.GetName() || c.GetKeySecret() == s.GetName() {
					users = append(users, "connection/"+c.GetName())
				}
			}
			return users
		},
		sealed: func(s *clusterpb.Secret) (string, *[]byte) {
			return SealedSecret + s.GetApp() + "/" + s.GetName(), &s.Sealed
		},
	}
}

// secretName also accepts most names of AWS's Secrets Manager and Parameter Store.
var secretName = sync.OnceValue(func() *regexp.Regexp { // slow to compile, and every sandbox starts this binary
	return regexp.MustCompile(`^\w[\w./+@-]{0,254}$`)
})

// CheckSecretName validates the name of a secret.
func CheckSecretName(name string) error {
	if !secretName().MatchString(name) || strings.Contains(name+"/", "//") || strings.Contains(name+"/", "./") {
		return fmt.Errorf("secret %q: want up to 255 letters, digits and any of _./+@-, such as DB_URL or prod/db", clip(name))
	}
	return nil
}

// SecretRef is an entry in one of a version's lists of secrets.
type SecretRef struct {
	Name string
	// Variable holds the value or, for a file, its path. It is empty if the function can read
	// the secret only through AWS's APIs.
	Variable string
	File     bool
}

// SecretRefs returns the secrets that a version names.
func SecretRefs(cfg *clusterpb.VersionConfig) (refs []SecretRef) {
	for i, text := range slices.Concat(cfg.GetSecrets(), cfg.GetSecretFiles()) {
		variable, name, renamed := strings.Cut(text, "=")
		ref := SecretRef{Name: name, Variable: variable, File: i >= len(cfg.GetSecrets())}
		switch {
		case renamed:
		case ref.File:
			ref.Name = text
			ref.Variable = text + "_FILE"
		case isEnvName(text):
			ref.Name = text
		default:
			ref.Name = text
			ref.Variable = ""
		}
		refs = append(refs, ref)
	}
	return refs
}

// VariableNames returns the names of the variables that a version sets, from secrets too.
func VariableNames(cfg *clusterpb.VersionConfig) []string {
	names := slices.Clone(cfg.GetEnvNames())
	for _, ref := range SecretRefs(cfg) {
		if ref.Variable != "" {
			names = append(names, ref.Variable)
		}
	}
	return names
}

// variables validates the names of a version's variables and secrets.
func (p *problems) variables(cfg *clusterpb.VersionConfig) {
	refs := SecretRefs(cfg)
	names := map[string]string{}
	p.check(len(refs) <= maxVersionSecrets, "secrets: %d, at most %d are allowed", len(refs), maxVersionSecrets)
	for _, ref := range refs {
		p.add(CheckSecretName(ref.Name))
		p.check(!ref.File || isEnvName(ref.Variable), "secretFiles: write %s as VARIABLE=%[1]s, to name the variable that gets its path", clip(ref.Name))
	}
	for _, name := range VariableNames(cfg) {
		_, twice := names[name]
		p.check(!twice, "the variable %s is set twice, by env or secrets", clip(name))
		names[name] = ""
	}
	p.add(CheckEnv(names))
	// JSON takes up to six bytes for one.
	p.check(len(cfg.GetSealedEnv()) <= 6*maxEnvBytes, "sealed_env has %d bytes", len(cfg.GetSealedEnv()))
}

// Secret returns a secret, or nil. The caller must not modify it.
func (v *View) Secret(app AppName, name string) *clusterpb.Secret {
	return Get[*clusterpb.Secret](v, app, name)
}

// SecretUsers returns, by secret, the functions with an alias whose version names it.
func (v *View) SecretUsers(app AppName) map[string][]string {
	users := map[string][]string{}
	for _, f := range v.Functions(app) {
		for _, ver := range f.Versions {
			for _, ref := range SecretRefs(ver.Config) {
				if have := users[ref.Name]; f.Aliased(ver.Key.Number) && (have == nil || have[len(have)-1] != string(f.Name)) {
					users[ref.Name] = append(have, string(f.Name))
				}
			}
		}
	}
	return users
}

// SecretsRevision increases whenever the instances of a version must be replaced: when one of
// its secrets changes, or the key from which their access keys derive.
func (v *View) SecretsRevision(ver *Version) uint64 {
	revision := v.sealingKey.GetRevision()
	for _, ref := range SecretRefs(ver.Config) {
		revision = max(revision, v.Secret(ver.Key.App, ref.Name).GetRevision())
	}
	return revision
}

// checkSecrets refuses a version that names a missing secret.
func (tx txn) checkSecrets(app AppName, cfg *clusterpb.VersionConfig) *clusterpb.Refusal {
	for _, ref := range SecretRefs(cfg) {
		if tx.Secret(app, ref.Name) == nil {
			return invalid("app %s has no secret %s; run `covey secret set %[1]s/%[2]s`", app, ref.Name)
		}
	}
	return nil
}
