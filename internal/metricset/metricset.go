// Package metricset registers the metrics of a component that may be closed and opened again.
package metricset

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// Set tracks registered metrics, so that they can be unregistered on close.
type Set struct {
	reg prometheus.Registerer
	all []prometheus.Collector
}

// Register registers all the collectors, or none on error. reg may be nil.
func (c *Set) Register(reg prometheus.Registerer, all ...prometheus.Collector) error {
	if reg == nil {
		return nil
	}
	c.reg = reg
	var errs []error
	for _, one := range all {
		if err := reg.Register(one); err != nil {
			errs = append(errs, err)
			continue
		}
		c.all = append(c.all, one)
	}
	if err := errors.Join(errs...); err != nil {
		c.Unregister()
		return err
	}
	return nil
}

// Unregister is idempotent.
func (c *Set) Unregister() {
	for _, one := range c.all {
		c.reg.Unregister(one)
	}
	c.all = nil
}
