//go:build linux

package network

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/covey-dev/covey/internal/netpolicy"
)

const (
	// maxQueries limits an instance's concurrent queries over UDP. Further packets wait.
	maxQueries = 64
	// maxQuery is far above the size of any real query.
	maxQuery = 1024
	// aliasWait is how much longer than its addresses a name's aliases may take.
	aliasWait = 250 * time.Millisecond
	// answerTTL is in seconds. It is short because Go's resolver hides the real one.
	answerTTL = 5
	// maxAnswers is how many pairs of a name and an address a link remembers.
	maxAnswers = 1024
)

func isNameServer(a netip.AddrPort) bool {
	return a.Port() == 53 && a.Addr() == netip.MustParseAddr(NameServer)
}

// handleQuery answers a query that arrived over UDP.
func (l *Link) handleQuery(p packet) {
	query := new(dns.Msg)
	if len(p.body) > maxQuery || query.Unpack(p.body[udpHeader:]) != nil {
		l.refuse(p)
		return
	}
	l.queries.Go(func() error {
		reply := l.answer(query)
		size := dns.MinMsgSize
		if edns := query.IsEdns0(); edns != nil {
			size = min(int(edns.UDPSize()), dns.DefaultMsgSize)
			reply.SetEdns0(dns.DefaultMsgSize, false)
		}
		reply.Truncate(size)
		if packed, err := reply.Pack(); err == nil {
			l.send(p.datagram(packed))
		}
		return nil
	})
}

// serveQueries answers queries over TCP, which resolvers use for long answers.
func (l *Link) serveQueries(tcp *net.TCPConn) {
	defer tcp.Close()
	defer context.AfterFunc(l.ctx, func() { reset(tcp) })()
	conn := &dns.Conn{Conn: tcp}
	b := make([]byte, maxQuery)
	for {
		_ = tcp.SetDeadline(time.Now().Add(2 * QueryTimeout))
		query := new(dns.Msg)
		if n, err := conn.Read(b); err != nil || query.Unpack(b[:n]) != nil || conn.WriteMsg(l.answer(query)) != nil {
			return
		}
	}
}

func (l *Link) answer(query *dns.Msg) *dns.Msg {
	reply := new(dns.Msg).SetReply(query)
	reply.RecursionAvailable = true
	reply.Compress = true
	if query.Opcode != dns.OpcodeQuery || len(query.Question) != 1 {
		return reply.SetRcode(query, dns.RcodeNotImplemented)
	}
	// A query holds sockets, so it counts towards the app's connections.
	owner := l.owner.Load()
	if err := l.gateway.acquire(owner.App); err != nil {
		l.report("DNS query limited: %v", err)
		return reply.SetRcode(query, dns.RcodeServerFailure)
	}
	defer l.gateway.release(owner.App)
	ctx, cancel := context.WithTimeout(l.ctx, QueryTimeout)
	defer cancel()
	q := query.Question[0]
	name := strings.ToLower(strings.TrimSuffix(q.Name, "."))
	if owner.Lookup != nil {
		owner.Lookup(name)
	}
	switch refusal := owner.Policy().CheckLookup(name); {
	case !netpolicy.ValidName(name), refusal != nil && q.Qtype == dns.TypePTR: // reverse lookups are rarely deliberate
		reply.Rcode = dns.RcodeNameError
	case q.Qtype == dns.TypeAXFR, q.Qtype == dns.TypeIXFR:
		reply.Rcode = dns.RcodeRefused
	case isSiblingName(name):
		reply.Answer, reply.Rcode = l.resolve(ctx, q, name, false)
	case q.Qtype == dns.TypeA, q.Qtype == dns.TypeAAAA:
		reply.Answer, reply.Rcode = l.resolve(ctx, q, name, refusal == nil && (owner.Local == nil || !owner.Local.HasName(name)))
	default:
		reply.Answer, reply.Rcode = search(ctx, machineResolver(), owner.Policy(), q)
		if refusal != nil && len(reply.Answer) == 0 {
			l.report("DNS query for %s refused: %v", name, refusal)
		}
	}
	return reply
}

// resolve answers a query for addresses. A name that the node must not look up gets a
// placeholder, so that the refusal can name the port too. So does a name for the proxy.
func (l *Link) resolve(ctx context.Context, q dns.Question, name string, allowed bool) (records []dns.RR, rcode int) {
	var addrs []netip.Addr
	owner := q.Name
	if allowed {
		aliases := lookupAliases(ctx, name, q.Qtype)
		var err error
		addrs, err = l.gateway.cfg.Proxy.Lookup(ctx, name)
		for _, r := range aliases(len(addrs) > 0) {
			if alias, ok := r.(*dns.CNAME); ok && strings.EqualFold(alias.Hdr.Name, owner) {
				records = append(records, alias)
				owner = alias.Target
				alias.Hdr.Ttl = answerTTL
			}
		}
		if e, ok := errors.AsType[*net.DNSError](err); ok && e.IsNotFound {
			return nil, dns.RcodeNameError
		} else if err != nil {
			return nil, dns.RcodeServerFailure
		}
		l.names.remember(name, addrs)
	}
	if len(addrs) == 0 {
		addrs = append(addrs, l.names.placeholder(name))
	}
	header := dns.RR_Header{Name: owner, Rrtype: q.Qtype, Class: dns.ClassINET, Ttl: answerTTL}
	for _, ip := range addrs {
		switch {
		case ip.Is4() && q.Qtype == dns.TypeA:
			records = append(records, &dns.A{Hdr: header, A: ip.AsSlice()})
		case ip.Is6() && q.Qtype == dns.TypeAAAA:
			records = append(records, &dns.AAAA{Hdr: header, AAAA: ip.AsSlice()})
		}
	}
	return records, dns.RcodeSuccess
}

// lookupAliases starts to ask for the CNAME records that Go's resolver hides. Call the result once, to
// end that. If they are wanted, it waits briefly for them.
func lookupAliases(ctx context.Context, name string, qtype uint16) func(wanted bool) []dns.RR {
	ctx, cancel := context.WithCancel(ctx)
	found := make(chan []dns.RR, 1)
	go func() { // it ends with ctx
		var records []dns.RR
		if strings.Contains(name, ".") { // any other comes from the hosts file or a search domain
			records, _ = forward(ctx, machineResolver().Servers, name, qtype)
		}
		found <- records
	}()
	return func(wanted bool) []dns.RR {
		defer cancel()
		if !wanted {
			cancel()
			<-found
			return nil
		}
		defer time.AfterFunc(aliasWait, cancel).Stop()
		return <-found
	}
}

// machineResolver returns the machine's name servers and search domains, or libc's defaults.
func machineResolver() *dns.ClientConfig {
	cfg, err := dns.ClientConfigFromFile("/etc/resolv.conf")
	if err != nil {
		cfg = &dns.ClientConfig{Ndots: 1}
	}
	if len(cfg.Servers) == 0 {
		cfg.Servers = []string{"127.0.0.1"}
	}
	return cfg
}

// search tries a name with each search domain, in libc's order. It asks only for the full names that
// the policy allows. If none has records, the code is that of the name itself.
func search(ctx context.Context, cfg *dns.ClientConfig, policy *netpolicy.Policy, q dns.Question) (_ []dns.RR, rcode int) {
	rcode = dns.RcodeNameError
	for _, full := range cfg.NameList(strings.TrimSuffix(q.Name, ".")) {
		name := strings.ToLower(strings.TrimSuffix(full, "."))
		reverse := full != q.Name && strings.HasSuffix(q.Name, ".arpa.") // such a name is always complete
		if reverse || !netpolicy.ValidName(name) || policy.CheckLookup(name) != nil {
			continue
		}
		records, code := forward(ctx, cfg.Servers, name, q.Qtype)
		for _, r := range records {
			if strings.EqualFold(r.Header().Name, full) { // resolvers ignore the records of other names
				r.Header().Name = q.Name
			}
		}
		if len(records) > 0 {
			return records, code
		}
		if full == q.Name {
			rcode = code
		}
	}
	return nil, rcode
}

// forward asks name servers. It builds a new query, so that nothing else in
// the function's message leaves the node.
func forward(ctx context.Context, servers []string, name string, qtype uint16) (records []dns.RR, rcode int) {
	query := new(dns.Msg).SetQuestion(name+".", qtype)
	for _, server := range servers {
		reply, err := exchange(ctx, "udp", server, query)
		if err == nil && reply.Truncated {
			reply, err = exchange(ctx, "tcp", server, query)
		}
		if err == nil && (reply.Rcode == dns.RcodeSuccess || reply.Rcode == dns.RcodeNameError) {
			return reply.Answer, reply.Rcode
		}
	}
	return nil, dns.RcodeServerFailure
}

func exchange(ctx context.Context, network, server string, query *dns.Msg) (*dns.Msg, error) {
	client := &dns.Client{Net: network, Timeout: QueryTimeout / 5, UDPSize: dns.DefaultMsgSize}
	conn, err := client.DialContext(ctx, net.JoinHostPort(server, "53"))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // the library ignores cancellation
	reply, _, err := client.ExchangeWithConnContext(ctx, query, conn)
	return reply, err
}

// names remembers the addresses that an instance was given. They do not expire, because
// programs keep addresses for longer than they should.
type names struct {
	mu           sync.Mutex
	answers      []answer // oldest first
	placeholders uint16   // issued so far
}

type answer struct {
	name        string
	addr        netip.Addr
	placeholder bool
}

// remember records the addresses of a name. If the name had only public addresses so far,
// private ones are DNS rebinding and do not count as the name's.
func (n *names) remember(name string, addrs []netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	var known, private bool
	for _, a := range n.answers {
		if a.name == name && !a.placeholder {
			known = true
			private = private || !netpolicy.Public(a.addr)
		}
	}
	for _, ip := range addrs {
		if !known || private || netpolicy.Public(ip) {
			n.addLocked(answer{name: name, addr: ip})
		}
	}
}

// placeholder returns an address in 198.18.0.0/16 that stands for name.
func (n *names) placeholder(name string) netip.Addr {
	n.mu.Lock()
	defer n.mu.Unlock()
	a := answer{name: name, placeholder: true}
	if i := slices.IndexFunc(n.answers, func(a answer) bool { return a.placeholder && a.name == name }); i >= 0 {
		a = n.answers[i]
	}
	for taken := !a.addr.IsValid(); taken; {
		n.placeholders++
		a.addr = netip.AddrFrom4([4]byte{198, 18, byte(n.placeholders >> 8), byte(n.placeholders)})
		taken = slices.ContainsFunc(n.answers, func(other answer) bool { return other.addr == a.addr })
	}
	n.addLocked(a)
	return a.addr
}

func (n *names) addLocked(a answer) {
	n.answers = append(slices.DeleteFunc(n.answers, func(other answer) bool { return other == a }), a)
	n.answers = slices.Delete(n.answers, 0, max(0, len(n.answers)-maxAnswers))
}

// destination returns what the instance means by an address.
func (n *names) destination(to netip.AddrPort) netpolicy.Destination {
	n.mu.Lock()
	defer n.mu.Unlock()
	d := netpolicy.Destination{Addr: to.Addr(), Port: to.Port()}
	for _, a := range slices.Backward(n.answers) {
		switch {
		case a.addr != d.Addr:
		case a.placeholder:
			return netpolicy.Destination{Port: d.Port, Names: []string{a.name}}
		default:
			d.Names = append(d.Names, a.name)
		}
	}
	return d
}
