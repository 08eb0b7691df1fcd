import tempfile
import unittest
from pathlib import Path

from mailer import Mailer


class MailerTest(unittest.TestCase):
    def test_flush(self) -> None:
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as spool:
            mailer = Mailer(Path(spool))
            mailer.send("customer")
            mailer.flush()
            self.assertEqual([mail.read_text() for mail in Path(spool).iterdir()], ["Welcome!"])
