package errdefs

import (
	"errors"
	"fmt"
	"reflect"
)

// Problems collects all that is wrong with a configuration, so that the user can fix it at once.
type Problems []error

// Check records a problem unless ok is true.
func (p *Problems) Check(ok bool, format string, args ...any) {
	if !ok {
		*p = append(*p, fmt.Errorf(format, args...))
	}
}

// Err joins the problems. It returns nil if there are none.
func (p *Problems) Err() error { return errors.Join(*p...) }

// AtLeast records a problem for each integer or duration in a struct that is less than least.
func (p *Problems) AtLeast(least any, config any) {
	limit := reflect.ValueOf(least)
	v := reflect.ValueOf(config)
	for field, value := range v.Fields() {
		if value.CanConvert(limit.Type()) {
			ok := value.Convert(limit.Type()).Int() >= limit.Int()
			p.Check(ok, "%s.%s is %v, must be at least %v", v.Type().Name(), field.Name, value, least)
		}
	}
}
