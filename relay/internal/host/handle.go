package host

// A PortHandle is embedded in relay.Port, which thereby satisfies the parameter of [Of]. It must have no exported
// fields or methods, because they would become those of the Port.
type PortHandle struct{ conn Conn }

// NewPortHandle returns the handle of the Port that c belongs to.
func NewPortHandle(c Conn) PortHandle { return PortHandle{c} }

func (h *PortHandle) hostConn() Conn { return h.conn }

// Of returns the server and the connection of a *relay.Port.
func Of(port interface{ hostConn() Conn }) (*Server, Conn) {
	conn := port.hostConn()
	return conn.Server(), conn
}

// A ServerHandle is to relay.Server and [OfServer] what a [PortHandle] is to relay.Port.
type ServerHandle struct{ server *Server }

// NewServerHandle returns the handle of the relay.Server that s belongs to.
func NewServerHandle(s *Server) ServerHandle { return ServerHandle{s} }

func (h *ServerHandle) hostServer() *Server { return h.server }

// A serverHolder embeds a ServerHandle.
type serverHolder interface{ hostServer() *Server }

// A relayServer is a *relay.Server.
type relayServer interface {
	serverHolder
	Ready() error
}

// OfServer returns the Server of a *relay.Server. It counts as a use of that, whose fields must therefore be set.
func OfServer(server relayServer) *Server {
	_ = server.Ready() // the first use builds the parts, whether or not the server can join its cluster
	return server.hostServer()
}
