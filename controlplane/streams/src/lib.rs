//! SPDY and WebSocket streams of exec, attach and port-forward.
