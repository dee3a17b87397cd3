//go:build linux && (amd64 || arm64)

package sandbox

import (
	"crypto/rand"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/executor/network"
)

const (
	// username is what instances see instead of the machine's own.
	username = "covey"
	// identityDir holds the files of /etc that differ between instances, which share the rest.
	identityDir = "/etc/instance"
)

// identityFiles tell a program who and where it is. They are links into identityDir.
var identityFiles = []string{"passwd", "group", "hostname", "hosts", "resolv.conf", "nsswitch.conf", "machine-id"}

// writeIdentity adds the steps that create the identityFiles.
func (p *plan) writeIdentity() {
	s := p.script
	content := p.identity()
	s.mountTmpfs(identityDir, "mode=755")
	for _, name := range identityFiles {
		s.writeFile(identityDir+"/"+name, 0o444, content[name])
	}
	s.setattr("protect "+identityDir, identityDir, unix.MOUNT_ATTR_RDONLY)
}

// identity returns the content of the identityFiles.
func (p *plan) identity() map[string]string {
	uid := int(p.uid)
	gid := int(p.uid)
	if !p.mode.uids {
		uid = os.Getuid()
		gid = os.Getgid()
	}
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	content := map[string]string{
		"passwd": fmt.Sprintf("root:x:0:0::/:/bin/sh\n%s:x:%d:%d::%s:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n", username, uid, gid, p.dir),
		"group":  fmt.Sprintf("root:x:0:\n%s:x:%d:\nnogroup:x:65534:\n", username, gid),
		// The gateway's resolver knows the machine's hosts file and search domains.
		"hosts":         "127.0.0.1 localhost\n::1 localhost\n127.0.1.1 " + Hostname + "\n",
		"resolv.conf":   fmt.Sprintf("nameserver %s\noptions edns0 timeout:%.0f\n", network.NameServer, network.QueryTimeout.Seconds()+1),
		"nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
		"hostname":      Hostname + "\n",
		"machine-id":    fmt.Sprintf("%x\n", id),
	}
	if !p.mode.ownNetwork() {
		hosts, _ := os.ReadFile("/etc/hosts") // either may be missing
		resolver, _ := os.ReadFile("/etc/resolv.conf")
		content["hosts"] += string(hosts[:min(len(hosts), scriptSize/4)])
		content["resolv.conf"] = string(resolver)
	}
	return content
}

// shareOutput lets an instance open its output pipes again as /dev/stdout and /dev/stderr,
// although the daemon owns them. Other users cannot reach an unnamed pipe.
func shareOutput(spec *Spec) {
	for _, f := range []*os.File{spec.Stdout, spec.Stderr} {
		if info, err := f.Stat(); err == nil && info.Mode()&os.ModeNamedPipe != 0 {
			_ = f.Chmod(0o666) // the descriptors work regardless
		}
	}
}
