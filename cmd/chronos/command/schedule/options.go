package schedule

// Options maps the flags of chronos schedule put to the control headers that they set. chronos
// apply takes the keys of a recurring record from it.
func Options() map[string]string {
	headers := map[string]string{}
	for _, h := range putHeaders {
		headers[h.flag] = h.header
	}
	return headers
}
