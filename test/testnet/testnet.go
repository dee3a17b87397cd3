//go:build linux

// Package testnet runs a test in a network namespace that has no route out, with its own
// "internet", name server and certificate authority. It also starts real databases there.
// Only tests import it.
package testnet

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"flag"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/test/testenv"
)

// The namespace has these addresses besides loopback. A test may listen on any port.
const (
	Public   = "93.184.216.34"
	Public6  = "2606:2800:220:1::34"
	Private  = "10.9.8.7"
	Metadata = "169.254.169.254"
	// NameServer answers on port 53.
	NameServer = "10.9.8.53"
)

// insideVariable marks the process that runs in the namespace.
const insideVariable = "TESTNET_INSIDE"

// Net is the network of one test. It is safe for concurrent use.
type Net struct {
	t   *testing.T
	ca  *x509.Certificate
	key *ecdsa.PrivateKey

	mu      sync.Mutex
	records map[string][]dns.RR
	asked   map[string]bool
}

// Enter runs the calling top-level test again, in a process with its own network and mount
// namespaces and with env added to its environment. There it returns the network. In the
// original process it reports the result and returns nil:
//
//	world := testnet.Enter(t)
//	if world == nil {
//		return
//	}
func Enter(t *testing.T, env ...string) *Net {
	t.Helper()
	testenv.Root(t)
	if os.Getenv(insideVariable) != t.Name() {
		rerun(t, env)
		return nil
	}
	n := &Net{t: t, records: map[string][]dns.RR{}, asked: map[string]bool{}}
	lo, err := netlink.LinkByName("lo")
	n.check(err)
	n.check(netlink.LinkSetUp(lo))
	for _, ip := range []string{Public, Public6, Private, Metadata, NameServer} {
		n.check(netlink.AddrAdd(lo, &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP(ip)), Flags: unix.IFA_F_NODAD}))
	}
	n.serveDNS()
	n.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	n.check(err)
	n.ca = &x509.Certificate{Subject: pkix.Name{CommonName: "test CA"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	n.ca = n.sign(n.ca, n.key)
	n.replace("/etc/resolv.conf", []byte("nameserver "+NameServer+"\n"))
	n.replace("/etc/ssl/certs/ca-certificates.crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: n.ca.Raw}))
	return n
}

func rerun(t *testing.T, env []string) {
	t.Helper()
	pattern := "^" + t.Name() + "$"
	if _, subtests, ok := strings.Cut(flag.Lookup("test.run").Value.String(), "/"); ok {
		pattern += "/" + subtests
	}
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run="+pattern, "-test.v", "-test.parallel=8")
	if deadline, ok := t.Deadline(); ok { // time out first, so that the stacks are reported
		cmd.Args = append(cmd.Args, "-test.timeout="+(time.Until(deadline)*9/10).String())
	}
	for _, pair := range os.Environ() {
		name, _, _ := strings.Cut(strings.ToUpper(pair), "=")
		if !strings.HasSuffix(name, "_PROXY") && !strings.HasPrefix(name, "SSL_CERT_") {
			cmd.Env = append(cmd.Env, pair)
		}
	}
	cmd.Env = append(append(cmd.Env, env...), insideVariable+"="+t.Name(), "GOPROXY=off")
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS, Pdeathsig: unix.SIGKILL}
	cmd.WaitDelay = testenv.Timeout
	runtime.LockOSThread() // the death signal follows the thread
	defer runtime.UnlockOSThread()
	out, err := cmd.CombinedOutput()
	// The prefix keeps tools from taking the output for results of this process.
	report := "| " + strings.ReplaceAll(string(out), "\n", "\n| ")
	switch {
	case err == nil && bytes.Contains(out, []byte("--- SKIP: "+t.Name()+" ")):
		t.Skip(report)
	case err == nil && bytes.Contains(out, []byte("--- PASS: "+t.Name()+" ")):
		t.Log(report)
	default:
		t.Fatalf("in the namespace: %v\n%s", err, report)
	}
}

func (n *Net) check(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// replace changes a file of the machine, for this mount namespace only.
func (n *Net) replace(path string, content []byte) {
	file := filepath.Join(n.t.TempDir(), "file")
	n.check(os.WriteFile(file, content, 0o644))
	n.check(unix.Mount(file, path, "", unix.MS_BIND, ""))
}

// SetDNS replaces the records of a name. Each is written as in a zone file, such as
// "A 10.9.8.7" or "SRV 0 0 5432 db.example.com.".
func (n *Net) SetDNS(name string, records ...string) {
	n.t.Helper()
	var parsed []dns.RR
	for _, text := range records {
		rr, err := dns.NewRR(name + ". 0 IN " + text)
		n.check(err)
		parsed = append(parsed, rr)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.records[name+"."] = parsed
}

// Asked reports whether the name server has received a query for name.
func (n *Net) Asked(name string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.asked[name+"."]
}

func (n *Net) serveDNS() {
	for _, network := range []string{"udp", "tcp"} {
		events := make(chan error, 2) // started, then stopped
		server := &dns.Server{Addr: NameServer + ":53", Net: network, Handler: dns.HandlerFunc(n.answer), NotifyStartedFunc: func() { events <- nil }}
		go func() { events <- server.ListenAndServe() }()
		n.check(<-events)
		n.t.Cleanup(func() {
			_ = server.Shutdown()
			<-events
		})
	}
}

func (n *Net) answer(w dns.ResponseWriter, query *dns.Msg) {
	q := query.Question[0]
	reply := new(dns.Msg).SetReply(query)
	reply.RecursionAvailable = true
	n.mu.Lock()
	defer n.mu.Unlock()
	name := strings.ToLower(q.Name)
	n.asked[name] = true
	if n.records[name] == nil {
		reply.Rcode = dns.RcodeNameError
	}
	for len(n.records[name]) == 1 && n.records[name][0].Header().Rrtype == dns.TypeCNAME {
		reply.Answer = append(reply.Answer, n.records[name][0])
		name = n.records[name][0].(*dns.CNAME).Target
	}
	for _, rr := range n.records[name] {
		if rr.Header().Rrtype == q.Qtype {
			reply.Answer = append(reply.Answer, rr)
		}
	}
	if w.LocalAddr().Network() == "udp" {
		reply.Truncate(dns.MinMsgSize)
	}
	_ = w.WriteMsg(reply) // the client retries
}

// TLS returns a server configuration for names that programs in the namespace trust.
func (n *Net) TLS(names ...string) *tls.Config {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	n.check(err)
	cert := n.sign(&x509.Certificate{Subject: pkix.Name{CommonName: names[0]}, DNSNames: names}, key)
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: key}}}
}

func (n *Net) sign(template *x509.Certificate, key *ecdsa.PrivateKey) *x509.Certificate {
	template.NotBefore = time.Now().Add(-time.Hour)
	template.NotAfter = time.Now().Add(48 * time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, template, n.ca, key.Public(), n.key)
	n.check(err)
	cert, err := x509.ParseCertificate(der)
	n.check(err)
	return cert
}
