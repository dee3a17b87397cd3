// Package clouds lists the other platforms whose applications Covey runs. Each has a folder here, with the code that
// exists only for it. A platform translates its files into settings that state behavior, and the core reads only those.
//
// Only cmd and tests import this folder. A platform's runtime also has a row in the table of internal/runtimeinfo,
// because an instance must start without initializing the rest of Covey.
package clouds

import (
	"github.com/covey-dev/covey/clouds/aws"
	"github.com/covey-dev/covey/clouds/azure"
	"github.com/covey-dev/covey/clouds/cloudflare"
	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/project/builder"
)

// cloud is what one platform adds to Covey. Every field is optional.
type cloud struct {
	// configure adds its part to a node.
	configure func(*node.Config)
	// builder recognizes and packages its projects.
	builder func() builder.Cloud
	// name and checkName are for a platform whose own files name a function.
	name      func(*builder.Source) string
	checkName func(*builder.Source) error
}

// all is the one list of platforms. If a folder has the files of several, the first wins.
func all() []cloud {
	return []cloud{
		{configure: aws.Configure},
		{configure: cloudflare.Configure, builder: cloudflare.Builder, name: cloudflare.Name, checkName: cloudflare.CheckName},
		{builder: azure.Builder},
	}
}

// NodeConfig returns [node.DefaultConfig] with the parts of all platforms.
func NodeConfig() node.Config {
	cfg := node.DefaultConfig()
	for _, c := range all() {
		if c.configure != nil {
			c.configure(&cfg)
		}
	}
	return cfg
}

// Builders returns the value for [builder.Options.Clouds].
func Builders() (list []builder.Cloud) {
	for _, c := range all() {
		if c.builder != nil {
			list = append(list, c.builder())
		}
	}
	return list
}

// FunctionName returns the name that another platform's files give the function in s, or "".
func FunctionName(s *builder.Source) string {
	for _, c := range all() {
		if c.name == nil {
			continue
		}
		if name := c.name(s); name != "" {
			return name
		}
	}
	return ""
}

// CheckFunctionName returns a [project.InputError] if deploying s under the name in its manifest would replace another
// function than its platform's own tool would.
func CheckFunctionName(s *builder.Source) error {
	for _, c := range all() {
		if c.checkName == nil {
			continue
		}
		if err := c.checkName(s); err != nil {
			return err
		}
	}
	return nil
}
