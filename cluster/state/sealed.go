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
	SealedACME        = "acme:"
	SealedCertificate = "certificate:"
	SealedConnection  = "connection:"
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

// sealedTable holds the ACME client's accounts, and at most one challenge per domain.
func sealedTable() table[*clusterpb.Sealed] {
	return table[*clusterpb.Sealed]{
		max:    func(b *clusterpb.Bounds) int64 { return 2 * b.GetDomains() },
		global: true, internal: true, maintained: true,
		sealed: func(s *clusterpb.Sealed) (string, *[]byte) { return s.GetName(), &s.Value },
	}
}

// Sealed returns an encrypted value, or nil.
func (v *View) Sealed(name string) []byte { return Get[*clusterpb.Sealed](v, "", name).GetValue() }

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
		default:
			if v.Sealed(s.GetName()) == nil { // the ACME client replaces its own values
				all = append(all, kind+" "+id)
			}
		}
	}
	return slices.Compact(all)
}

// mapSealed calls replace for every sealed value, and stores each result that is not nil.
func (tx txn) mapSealed(replace func(name string, sealed []byte) []byte) {
	visit := func(name string, sealed []byte, store func(sealed []byte)) {
		if len(sealed) == 0 {
			return
		}
		if next := replace(name, sealed); next != nil {
			store(next)
		}
	}
	for f := range all(tx.functions, "") {
		for i, v := range f.Versions {
			visit(SealedEnv+f.Key().String(), v.Config.GetSealedEnv(), func(sealed []byte) {
				changed := *v
				changed.Config = proto.CloneOf(v.Config)
				changed.Config.SealedEnv = sealed
				f = f.clone()
				f.Versions[i] = &changed
				tx.setFunction(f)
			})
		}
	}
	for t, r := range tx.allResources {
		if name, value := t.sealedValue(r); value != nil {
			visit(name, *value, func(sealed []byte) {
				r = proto.CloneOf(r)
				_, value = t.sealedValue(r)
				*value = sealed
				t.set(tx, r)
			})
		}
	}
	for k := range all(tx.tokens, "") {
		visit(SealedAccessKey+string(k.ID), k.Sealed, func(sealed []byte) {
			changed := *k
			changed.Sealed = sealed
			tx.setToken(&changed)
		})
	}
}

// checkSealed refuses a command with a value that the voters could no longer open.
func (tx txn) checkSealed(cmd *clusterpb.Command) *clusterpb.Refusal {
	values := append([][]byte{cmd.GetDeploy().GetConfig().GetSealedEnv(), cmd.GetPutToken().GetToken().GetSealed()}, cmd.GetReseal().GetNew()...)
	if t, r := unwrap(cmd.GetPut().GetResource()); t != nil {
		if _, value := t.sealedValue(r); value != nil {
			values = append(values, *value)
		}
	}
	for _, sealed := range values {
		if tx.Retired(SealedBy(sealed)) {
			return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT, "the sealing key was rotated during the request; try again")
		}
	}
	return nil
}

func (tx txn) useSealingKey(fingerprint []byte) *clusterpb.Refusal {
	if len(fingerprint) != FingerprintSize || tx.Retired(fingerprint) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT, "another rotation has retired the new key")
	}
	tx.sealingKey = &clusterpb.SealingKey{Current: fingerprint, Revision: uint64(tx.index), RotatedUnixMs: tx.timeMs, Retired: tx.sealingKey.GetRetired()}
	return nil
}

func (tx txn) reseal(op *clusterpb.Reseal) *clusterpb.Refusal {
	if len(op.GetOld()) != len(op.GetNew()) {
		return invalid("old and new differ in length")
	}
	replacements := map[string][]byte{}
	for i, old := range op.GetOld() {
		replacements[string(old)] = op.GetNew()[i]
	}
	tx.mapSealed(func(_ string, sealed []byte) []byte {
		sum := sha256.Sum256(sealed)
		return replacements[string(sum[:])]
	})
	return nil
}

func (tx txn) retireSealingKeys(fingerprints [][]byte) *clusterpb.Refusal {
	used := map[string]bool{string(tx.sealingKey.GetCurrent()): true}
	for _, s := range tx.SealedValues() {
		used[string(SealedBy(s.GetValue()))] = true
	}
	if tx.sealingKey == nil || slices.ContainsFunc(fingerprints, func(f []byte) bool { return used[string(f)] || len(f) != FingerprintSize }) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "an old sealing key is still in use")
	}
	next := proto.CloneOf(tx.sealingKey)
	next.Retired = append(next.Retired, fingerprints...)
	next.Retired = next.Retired[max(len(next.Retired)-int(tx.bounds.GetKeepRetiredKeys()), 0):]
	tx.sealingKey = next
	return nil
}
