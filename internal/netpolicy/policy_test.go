package netpolicy

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

func list(text string) List { return strings.Fields(text) }

// expect requires an error that contains want, or no error if want is empty.
func expect(t *testing.T, what any, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%+v: got %v, want %q", what, err, want)
	}
}

func TestOnlyPublicAddressesArePublic(t *testing.T) {
	t.Parallel()
	for want, addresses := range map[bool]string{
		true: "1.1.1.1 ::ffff:1.1.1.1 2606:4700::1111",
		false: `10.2.0.1 127.0.0.1 ::1 ::ffff:127.0.0.1 0.0.0.0 :: 169.254.169.254 168.63.129.16 fe80::1%eth0 fd00:ec2::254 192.168.0.1
			172.16.9.9 100.100.100.200 224.0.0.1 255.255.255.255 64:ff9b::7f00:1 2002:7f00:1:: ::10.0.0.1 ::ffff:0:a00:1 2001::1 fec0::1`,
	} {
		for _, ip := range list(addresses) {
			if Public(netip.MustParseAddr(ip)) != want {
				t.Errorf("Public(%s) is not %v", ip, want)
			}
		}
	}
}

func TestValidate(t *testing.T) {
	t.Parallel()
	good := list("internet A.example. *.example.com:443 db localhost:5432 10.0.0.0/8:53 [::1]:80 2001:db8::/32 [fd00::/8]:1")
	expect(t, good, good.Validate(), "")
	expect(t, "none", list("none a.example").Validate(), "cannot be combined")
	for _, bad := range append(list("* a*.b https://a.example a:0 a:65536 :80 internet:443 None 0x7f.1 2130706433 010.0.0.1 0.0.0.0 10.0.0.0/33 a..b fe80::1%lo"), "", "a b") {
		expect(t, bad, CheckEntry(bad), "must be")
	}
}

func TestCheck(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		allow, private, ceiling, to, name, want string
		untrusted, udp, cluster                 bool
	}{
		{allow: "internet", to: "1.1.1.1:443", untrusted: true},
		{allow: "internet", to: "1.1.1.1:53", udp: true, want: "network: [internet, 1.1.1.1:53]"},
		{allow: "internet", to: "10.0.0.1:5432", name: "db.internal", want: "network: [internet, db.internal:5432]"},
		{allow: "none", to: "[2606:4700::1]:443", want: `network: ["[2606:4700::1]:443"]`},
		{allow: "*.example.com", to: "1.1.1.1:443", name: "a.b.example.com"},
		{allow: "*.example.com", to: "1.1.1.1:443", name: "badexample.com", want: `["*.example.com", badexample.com:443]`},
		{allow: "a.example.com:443", to: "1.1.1.1:80", name: "a.example.com", want: "not listed"},
		{allow: "a.example.com", to: "10.0.0.1:80", name: "a.example.com", want: "private address"},
		{allow: "a.example.com:80", to: "10.0.0.1:80", name: "a.example.com"},
		{allow: "a.example.com:80", to: "10.0.0.1:80", name: "a.example.com", untrusted: true, want: "an admin"},
		{allow: "a.example.com:80", to: "10.0.0.1:80", name: "a.example.com", untrusted: true, private: "10.0.0.0/8"},
		{allow: "db.internal", to: "10.0.0.1:80", name: "db.internal"},
		{allow: "8.0.0.0/5", to: "10.0.0.1:80", untrusted: true, want: "an admin"},
		{allow: "localhost:5432", to: "[::1]:5432"},
		{allow: "0.0.0.0/0", to: "0.0.0.0:80", want: "not the address of a host"},
		{allow: "internet 0.0.0.0/0:80 a.internal:80", to: "169.254.169.254:80", name: "a.internal", want: "metadata"},
		{allow: "169.254.169.254:80", to: "169.254.169.254:80"},
		{allow: "internet 1.1.1.1", to: "1.1.1.1:7070", cluster: true, want: "cluster's own"},
		{allow: "1.1.1.1:7070", to: "1.1.1.1:7070", cluster: true, untrusted: true, want: "an admin"},
		{allow: "internet", ceiling: "1.0.0.0/8", to: "8.8.8.8:443", want: "ceiling"},
		{allow: "1.1.1.1:53", ceiling: "internet", to: "1.1.1.1:53", udp: true},
	} {
		p := Policy{Allow: list(c.allow), Private: list(c.private), AppCeiling: list(c.ceiling)}
		if !c.untrusted {
			p.ClusterPrivate = List{c.to}
		}
		to := netip.MustParseAddrPort(c.to)
		d := Destination{Addr: to.Addr(), Port: to.Port(), Names: list(c.name), UDP: c.udp, Cluster: c.cluster}
		err := p.Check(d)
		expect(t, c, err, c.want)
		if strings.Contains(fmt.Sprint(err), "covey.yaml") {
			p.Allow = List{d.String()}
			expect(t, "the suggested "+d.String(), p.Check(d), "")
		}
	}
}

func TestCheckDeploy(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ allow, private, ceiling, want string }{
		{allow: "internet a.example.com 1.1.1.0/24"},
		{allow: "localhost:5432", want: "--private-network localhost:5432"},
		{allow: "db.internal", want: "an admin"},
		{allow: "db.internal", private: "internet *.example.com", want: "--private-network 'internet,*.example.com,db.internal'"},
		{allow: "8.0.0.0/7 2600::/12"},
		{allow: "8.0.0.0/5", want: "an admin"},
		{allow: "126.0.0.0/7", want: "an admin"},
		{allow: "168.63.0.0/16", want: "an admin"},
		{allow: "2000::/4", want: "an admin"},
		{allow: "db.internal 10.0.0.1:80", private: "10.0.0.0/8", ceiling: "internet 10.0.0.0/8"},
		{allow: "none", ceiling: "none"},
		{allow: "a.example.com:443", ceiling: "*.example.com"},
		{allow: "internet", ceiling: "*.example.com", want: "ceiling"},
		{allow: "example.org", ceiling: "*.example.com 10.0.0.0/8", want: "ceiling"},
		{allow: "10.0.0.1", private: "10.0.0.1", ceiling: "internet", want: "ceiling"},
	} {
		p := Policy{Allow: list(c.allow), Private: list(c.private), ClusterCeiling: list(c.ceiling)}
		expect(t, c, p.CheckDeploy(), c.want)
	}
}
