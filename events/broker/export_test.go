package broker

// OpenSoloBy is OpenSingleNode with a clock that can be wrong.
var OpenSoloBy = openSingleNode
