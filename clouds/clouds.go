// Package clouds lists the other platforms whose applications Covey runs. Each has a folder here, with the code that
// exists only for it. A platform translates its files into settings that state behavior, and the core reads only those.
//
// Only cmd and tests import this folder. A platform's runtime also has a row in the table of internal/runtimeinfo,
// because an instance must start without initializing the rest of Covey.
package clouds

import (
	"github.com/covey-dev/covey/clouds/aws"
	"github.com/covey-dev/covey/node"
)

// cloud is what one platform adds to Covey. Every field is optional.
type cloud struct {
	// configure adds its services to a node.
	configure func(*node.Config)
}

// all is the one list of platforms.
func all() []cloud {
	return []cloud{
		{configure: aws.Configure},
	}
}

// NodeConfig returns [node.DefaultConfig] with the services of all platforms.
func NodeConfig() node.Config {
	cfg := node.DefaultConfig()
	for _, c := range all() {
		if c.configure != nil {
			c.configure(&cfg)
		}
	}
	return cfg
}
