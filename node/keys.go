package node

import (
	"context"
	"net"
	"os"
	"slices"

	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/keys"
	"github.com/covey-dev/covey/node/keys/secrets"
)

// keyring holds the parts that need the cluster's secret keys.
type keyring struct {
	vault     *keys.Vault
	access    *keys.AccessKeys
	secrets   *secrets.Store
	instances *keys.Instances
	api       *keys.APICertificate
	ca        *keys.CA
}

func (n *Node) openKeys(context.Context) error {
	vault := keys.NewVault(n.cluster, n.log)
	store := &secrets.Store{View: n.cluster.View, Vault: vault}
	n.keys = keyring{
		vault: vault, access: keys.NewAccessKeys(vault), secrets: store,
		instances: &keys.Instances{Vault: vault, Secrets: store, Keys: auth.NewFunctionKeys(n.guard)},
		api:       keys.NewAPICertificate(vault, n.cfg.DataDir, n.apiHosts),
	}
	n.keys.ca = keys.NewCA(n.keys.api, n.cfg.TLSCert == "")
	return nil
}

// apiHosts returns the names and addresses by which clients may reach this node.
func (n *Node) apiHosts() []string {
	hostname, _ := os.Hostname() // the other names remain
	bound, _, _ := net.SplitHostPort(n.listener.Addr().String())
	all := append(slices.Clone(n.cfg.TLSNames), n.cfg.Advertise, bound, n.cfg.Name, hostname, "localhost", "127.0.0.1", "::1")
	for _, ip := range interfaceAddresses() {
		if ip.IsGlobalUnicast() {
			all = append(all, ip.String())
		}
	}
	return all
}
