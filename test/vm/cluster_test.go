package vm

import (
	"context"
	"fmt"
	"image/jpeg"
	"strings"
	"testing"
	"time"
)

func TestVMThreeServers(t *testing.T) {
	guests := newGuests(t, 3, clusterSlowdown)
	first := guests[0]
	provision(first, "init: true")
	awaitProvisioned(first)
	token := first.run("sudo covey token create --kind join --uses 2")
	for _, g := range guests[1:] {
		provision(g, "join: "+token)
	}
	for _, g := range guests[1:] {
		awaitProvisioned(g)
	}
	l := logIn(first)
	l.awaitHealthy(guests...)
	for _, g := range guests {
		expectPart(t, g.name+" has Docker's bridge", g.run("ip -brief address show docker0"), "172.17.0.1")
		expectPart(t, "it advertises its own address", l.covey("node", "list", "-o", "json"), g.ip+":7071")
	}

	l.deploy("greeter", program(t, "plugins/examples/grpc-plugin"))
	l.deploy("thumbnail", program(t, "plugins/examples/thumbnail"))
	l.changeBuild(guests, current, "upgrade")
	callThroughEach(l, guests)
	for _, g := range guests {
		calls := l.keepCalling()
		g.reboot()
		l.awaitHealthy(guests...)
		expect(t, "no call fails while "+g.name+" reboots", calls(), "")
	}
	l.changeBuild(guests, previous, "downgrade")
	l.changeBuild(guests, current, "second-upgrade")
	l.survivePowerCut(guests...) // its deploy ends the way back
	callThroughEach(l, guests)
}

// provision boots a new server with the guide's user data for cloud-init, and with one setting in
// place of the guide's.
func provision(g *guest, setting string) {
	data := strings.Replace(fromGuide(g.t, "Replace a machine", "#cloud-config"), "join: JOIN_TOKEN", setting+"\n      runtimes: [go, exec]", 1)
	data += fmt.Sprintf("bootcmd:\n  - command -v covey || (%s)\n", installCommand(g.t, previous))
	g.options = "ds=nocloud;s=" + publish(g.t, folder(g.t, "user-data", data, "meta-data", "instance-id: "+g.name, "vendor-data", "", "network-config", ""))
	g.powerOn()
}

func awaitProvisioned(g *guest) {
	g.awaitLogin()
	// Under emulation, cloud-init would double the time of each later boot.
	expect(g.t, "cloud-init starts "+g.name, g.run(`until [ -e /run/cloud-init/result.json ]; do sleep 1; done
		sudo touch /etc/cloud/cloud-init.disabled; systemctl is-active covey`), "active")
}

func callThroughEach(l *laptop, guests []*guest) {
	for _, g := range guests {
		expectPart(l.t, "a gRPC plugin answers through "+g.name, l.covey("invoke", "greeter", "--addr", g.api(), "-d", `{"name": "quail"}`), "Hello, quail!")
		small, err := jpeg.Decode(strings.NewReader(l.covey("invoke", "thumbnail", "--addr", g.api(), "--file", g.image+"/photo.jpg")))
		check(l.t, err)
		expect(l.t, "a photograph becomes a thumbnail", small.Bounds().Size().String(), "(320,200)")
	}
}

// keepCalling calls a function every few seconds, as the login allows. stop returns the errors.
func (l *laptop) keepCalling() (stop func() string) {
	ctx, cancel := context.WithTimeout(l.t.Context(), patience)
	failures := make(chan string, 1)
	go func() {
		var all strings.Builder
		for tick := time.Tick(3 * time.Second); ctx.Err() == nil; <-tick {
			if _, err := l.try("invoke", "greeter", "-d", "{}"); err != nil {
				fmt.Fprintln(&all, err)
			}
		}
		failures <- all.String()
	}()
	return func() string {
		cancel()
		return <-failures
	}
}
