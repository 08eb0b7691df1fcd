// An HTTP server. Each request appends a byte to a file, and gets the file's length.

using System;
using System.IO;
using System.Net;
using System.Runtime.InteropServices;
using System.Text;

using var file = new FileStream("count", FileMode.Append);
// .NET cannot open a directory to sync it.
sync();
var listener = new HttpListener();
listener.Prefixes.Add("http://*:80/");
listener.Start();
while (true) {
    var response = (await listener.GetContextAsync()).Response;
    file.WriteByte((byte)'+');
    file.Flush(flushToDisk: true);
    var count = Encoding.ASCII.GetBytes(file.Length.ToString());
    try {
        response.Close(count, willBlock: true);
    } catch (Exception error) when (error is IOException or HttpListenerException or ObjectDisposedException) {
        Console.WriteLine("a client has gone");
    }
}

[DllImport("libc")]
static extern void sync();
