package cluster

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"math"

	"github.com/chronosdb/chronosdb/log/base/bufpool"
	"github.com/chronosdb/chronosdb/log/base/varint"
)

// Bulk is the response of an RPC that returns megabytes. It travels as raw bytes, because JSON
// would cost more CPU time than the rest of the transfer. The receiver releases Buffer, which may
// be nil, when it no longer needs Data.
//
// A request can be a Bulk too. It is sent as JSON, but is scanned once instead of four times.
type Bulk struct {
	Data   []byte       `json:"Data"`
	Buffer *bufpool.Ref `json:"-"`
}

// sendResponse sends the response to an RPC.
func (b *Broker) sendResponse(node int32, resp *rpcResponse) {
	if resp.bulk == nil {
		b.sendCall(node, frameResponse, resp)
		return
	}
	if addr := b.addrOf(node); addr != "" && b.routeTo(node) == node {
		header := binary.AppendUvarint(b.header(frameBulkResponse), resp.Serial)
		b.o.Network.Send(addr, false, [][]byte{header, resp.bulk.Data}, resp.bulk.Buffer.Release)
		return
	}
	// A relay forwards only JSON.
	resp.Body, _ = json.Marshal(resp.bulk) // Bytes always encode.
	resp.bulk.Buffer.Release()
	b.sendCall(node, frameResponse, resp)
}

// handleBulkResponse completes the call that a frame of kind frameBulkResponse belongs to.
func (b *Broker) handleBulkResponse(from int32, body []byte, buffer *bufpool.Ref) error {
	d := varint.NewReader(body)
	serial := d.Unsigned(math.MaxUint64)
	if d.Failed() {
		return errors.New("the peer sent an RPC response without a serial number")
	}
	bulk := &Bulk{Data: body[len(body)-d.Len():], Buffer: buffer}
	b.calls.complete(from, &rpcResponse{Serial: serial, bulk: bulk})
	return nil
}
