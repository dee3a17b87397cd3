package scheduler

import "errors"

var (
	// ErrNowhere says that no usable node may run the version: none is eligible, all
	// are down, or all were tried. Trying later may help.
	ErrNowhere = errors.New("no node may run this version now")

	// ErrOverloaded refuses a call that a node was asked about and not told to keep: it
	// has no free slot or no free processor for it. It will keep the call when told
	// that it must. Query.Crowded is for it.
	ErrOverloaded = errors.New("no slot or no processor is free there")

	// ErrHops says that the call was forwarded as often as it may be and this node
	// may not run it. The sender's view was old; it may try elsewhere.
	ErrHops = errors.New("forwarded too often")
)
