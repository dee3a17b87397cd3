package state

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// The kinds of sealed values. A value is bound to its kind and its ID, so that one cannot be
// substituted for another.
const (
	SealedAccessKey   = "access-key:"
	SealedCertificate = "certificate:"
	SealedEndpoint    = "endpoint:"
	SealedEnv         = "env:"
	SealedSecret      = "secret:"
)

const (
	// FingerprintSize is the size of a key's fingerprint, which follows the first byte of each
	// value that the key has sealed.
	FingerprintSize = 8
	// maxRetired is how many retired keys the state remembers.
	maxRetired = 256
)

// SealedBy returns the fingerprint of the key that sealed a value.
func SealedBy(sealed []byte) []byte {
	return sealed[min(1, len(sealed)):min(1+FingerprintSize, len(sealed))]
}

// SealingKey returns nil until the first rotation. The caller must not modify the result.
func (v *View) SealingKey() *clusterpb.SealingKey { return v.sealingKey }

// Retired reports whether voters should delete a key.
func (v *View) Retired(fingerprint []byte) bool {
	return slices.ContainsFunc(v.sealingKey.GetRetired(), func(r []byte) bool { return bytes.Equal(r, fingerprint) })
}

// SealedValues returns every sealed value with the name that opens it.
func (v *View) SealedValues() (values []*clusterpb.Sealed) {
	scratch := *v
	txn{&scratch}.mapSealed(func(name string, sealed []byte) []byte {
		values = append(values, &clusterpb.Sealed{Name: name, Value: sealed})
		return nil
	})
	return values
}

// DescribeSealed lists, for an operator, what is lost without the key-encryption key.
func (v *View) DescribeSealed() (all []string) {
	for _, s := range v.SealedValues() {
		kind, id, _ := strings.Cut(s.GetName(), ":")
		switch kind + ":" {
		case SealedAccessKey:
			all = append(all, fmt.Sprintf("access key %s (%s)", id, cmp.Or(v.Token(TokenID(id)).Description, "no description")))
		case SealedEnv:
			all = append(all, "the environment of "+id)
		case SealedSecret, SealedEndpoint, SealedCertificate:
			all = append(all, kind+" "+id)
		}
	}
	return slices.Compact(all)
}

// mapSealed calls replace for every sealed value, and stores each result that is not nil.
func (d txn) mapSealed(replace func(name string, sealed []byte) []byte) {
	visit := func(name string, sealed []byte, store func(sealed []byte)) {
		if len(sealed) == 0 {
			return
		}
		if next := replace(name, sealed); next != nil {
			store(next)
		}
	}
	for f := range all(d.functions, "") {
		for i, v := range f.Versions {
			visit(SealedEnv+f.Key().String(), v.Config.GetSealedEnv(), func(sealed []byte) {
				changed := *v
				changed.Config = proto.CloneOf(v.Config)
				changed.Config.SealedEnv, f = sealed, f.clone()
				f.Versions[i] = &changed
				d.setFunction(f)
			})
		}
	}
	for s := range all(d.secrets, "") {
		visit(SealedSecret+s.GetApp()+"/"+s.GetName(), s.GetSealed(), func(sealed []byte) {
			s = proto.CloneOf(s)
			s.Sealed = sealed
			d.setSecret(s)
		})
	}
	for e := range all(d.endpoints, "") {
		visit(SealedEndpoint+e.GetApp()+"/"+e.GetName(), e.GetSealed(), func(sealed []byte) {
			e = proto.CloneOf(e)
			e.Sealed = sealed
			d.setEndpoint(e)
		})
	}
	for domain := range all(d.domains, "") {
		visit(SealedCertificate+domain.GetName(), domain.GetCertificate().GetSealedKey(), func(sealed []byte) {
			domain = proto.CloneOf(domain)
			domain.Certificate.SealedKey = sealed
			d.setDomain(domain)
		})
	}
	for k := range all(d.tokens, "") {
		visit(SealedAccessKey+string(k.ID), k.Sealed, func(sealed []byte) {
			changed := *k
			changed.Sealed = sealed
			d.setToken(&changed)
		})
	}
	for s := range all(d.sealed, "") {
		visit(s.GetName(), s.GetValue(), func(sealed []byte) {
			d.sealed, _, _ = d.sealed.Insert([]byte(s.GetName()), &clusterpb.Sealed{Name: s.GetName(), Value: sealed})
		})
	}
}

// checkSealed refuses a command with a value that the voters could no longer open.
func (d txn) checkSealed(cmd *clusterpb.Command) *clusterpb.Refusal {
	for _, sealed := range append([][]byte{
		cmd.GetDeploy().GetConfig().GetSealedEnv(), cmd.GetPutSecret().GetSealed(), cmd.GetPutEndpoint().GetEndpoint().GetSealed(),
		cmd.GetPutDomain().GetDomain().GetCertificate().GetSealedKey(), cmd.GetPutToken().GetToken().GetSealed(), cmd.GetPutSealed().GetValue(),
	}, cmd.GetReseal().GetNew()...) {
		if d.Retired(SealedBy(sealed)) {
			return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT, "the sealing key was rotated during the request; try again")
		}
	}
	return nil
}

func (d txn) useSealingKey(fingerprint []byte) *clusterpb.Refusal {
	if len(fingerprint) != FingerprintSize || d.Retired(fingerprint) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT, "another rotation has retired the new key")
	}
	d.sealingKey = &clusterpb.SealingKey{Current: fingerprint, Revision: uint64(d.index), RotatedUnixMs: d.timeMs, Retired: d.sealingKey.GetRetired()}
	return nil
}

func (d txn) reseal(op *clusterpb.Reseal) *clusterpb.Refusal {
	if len(op.GetOld()) != len(op.GetNew()) {
		return invalid("old and new differ in length")
	}
	replacements := map[string][]byte{}
	for i, old := range op.GetOld() {
		replacements[string(old)] = op.GetNew()[i]
	}
	d.mapSealed(func(_ string, sealed []byte) []byte {
		sum := sha256.Sum256(sealed)
		return replacements[string(sum[:])]
	})
	return nil
}

func (d txn) retireSealingKeys(fingerprints [][]byte) *clusterpb.Refusal {
	used := map[string]bool{string(d.sealingKey.GetCurrent()): true}
	for _, s := range d.SealedValues() {
		used[string(SealedBy(s.GetValue()))] = true
	}
	if d.sealingKey == nil || slices.ContainsFunc(fingerprints, func(f []byte) bool { return used[string(f)] || len(f) != FingerprintSize }) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "an old sealing key is still in use")
	}
	next := proto.CloneOf(d.sealingKey)
	next.Retired = append(next.Retired, fingerprints...)
	next.Retired = next.Retired[max(len(next.Retired)-maxRetired, 0):]
	d.sealingKey = next
	return nil
}
