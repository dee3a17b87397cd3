package auth

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster/state"
)

// functionKeyPrefix starts the ID of an instance's access key, which continues with
// APP.FUNCTION.VERSION.NONCE.
const functionKeyPrefix = "CVKF."

// rootWait is how long a node's first instances wait for the root key. After that they start
// without it, because calls must not depend on voters.
const rootWait = 2 * time.Second

// FunctionKeys issues an access key to each instance. A key signs requests only on its own
// node, and only while the instance runs. Its presigned URLs work on every node until the
// version is deleted, because the secret derives from the ID. It is safe for concurrent use.
type FunctionKeys struct {
	guard   *Guard
	root    atomic.Pointer[[]byte]
	settled chan struct{} // closed when Issue no longer waits for root
	settle  func()
	running sync.Map // of instanceKey, by ID
}

type instanceKey struct {
	secret string
	caller func() Caller
}

// NewFunctionKeys returns a FunctionKeys that has no root key yet.
func NewFunctionKeys(guard *Guard) *FunctionKeys {
	settled := make(chan struct{})
	return &FunctionKeys{guard: guard, settled: settled, settle: sync.OnceFunc(func() { close(settled) })}
}

// SetRoot sets the key that all nodes derive secrets from. Keys that were issued without it
// work, but their URLs are valid only on this node and while the instance runs.
func (k *FunctionKeys) SetRoot(root []byte) {
	k.root.Store(&root)
	k.settle()
}

// Issue creates the key of an instance, whose current call is described by caller. Call
// release when the instance has exited.
func (k *FunctionKeys) Issue(caller func() Caller) (id, secret string, release func()) {
	select {
	case <-k.settled:
	case <-time.After(rootWait):
		k.settle()
	}
	c := caller()
	v := c.Version
	id = fmt.Sprintf("%s%s.%s.%d.%s", functionKeyPrefix, v.App, v.Function, v.Number, rand.Text()[:16])
	secret, err := k.derive(id, c.Nonce)
	if err != nil {
		secret = rand.Text()
	}
	k.running.Store(id, instanceKey{secret, caller})
	return id, secret, func() { k.running.Delete(id) }
}

// Running returns the caller that a key belongs to, if its instance runs on this node. It
// does not authenticate a request. A nil receiver has no keys.
func (k *FunctionKeys) Running(id string) (Caller, bool) {
	if k == nil {
		return Caller{}, false
	}
	if key, ok := k.running.Load(id); ok {
		return key.(instanceKey).caller(), true
	}
	return Caller{}, false
}

// find returns the principal and the secret of a key.
func (k *FunctionKeys) find(id string, presigned bool) (Principal, string, error) {
	if key, ok := k.running.Load(id); ok {
		return k.guard.Principal(key.(instanceKey).caller()), key.(instanceKey).secret, nil
	}
	version, ok := versionOfKey(id)
	if !ok || !presigned {
		return Principal{}, "", ErrUnknownKey
	}
	if err := k.guard.Stale.Check(); err != nil { // deleting the version revokes its URLs
		return Principal{}, "", err
	}
	stored := k.guard.View().Version(version)
	if stored == nil {
		return Principal{}, "", ErrUnknownKey
	}
	secret, err := k.derive(id, stored.Nonce)
	return k.guard.Principal(Caller{Version: version, Config: stored.Config}), secret, err
}

// derive returns a key's secret. The nonce keeps it from working for another version with the same number.
func (k *FunctionKeys) derive(id string, nonce uint64) (secret string, err error) {
	root := k.root.Load()
	if root == nil {
		return "", ErrNoVoter
	}
	mac := hmac.New(sha256.New, *root)
	mac.Write(fmt.Appendf(nil, "%s %d", id, nonce))
	return base64.StdEncoding.EncodeToString(mac.Sum(nil)[:keySecretSize]), nil
}

// versionOfKey returns the version that a function's key names.
func versionOfKey(id string) (state.VersionKey, bool) {
	rest, ok := strings.CutPrefix(id, functionKeyPrefix)
	parts := strings.SplitN(rest, ".", 4)
	if !ok || len(parts) != 4 {
		return state.VersionKey{}, false
	}
	number, err := strconv.ParseUint(parts[2], 10, 64)
	return state.VersionKey{App: state.AppName(parts[0]), Function: state.FunctionName(parts[1]), Number: state.VersionNumber(number)}, err == nil
}
