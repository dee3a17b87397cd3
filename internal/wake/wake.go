// Package wake signals a loop that waits on a channel of capacity 1.
package wake

// Up signals c without blocking. If a signal is already pending, the two coalesce, so none is lost.
func Up(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
