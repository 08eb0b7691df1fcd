//! A pairwise covering array: in 100 iterations, each value of each condition meets each value of every other condition.
//!
//! Cycles cannot do that, because two cycles with a common divisor stay in step. The array comes from a greedy search, as
//! in AETG (Cohen, Dalal, Fredman and Patton 1997), so early iterations cover the most new pairs. The first four
//! iterations count up, so that neighbours among them differ in every condition. The time zone, the heap fill and the CPUs
//! count up for eight iterations.

/// A condition with a few values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Column {
    TimeZone,
    HeapFill,
    Cpus,
    Locale,
    User,
    Umask,
    FileSystem,
    ThreadCount,
    TerminalSize,
    TerminalName,
    Colors,
    Depth,
    FileAge,
    FileOrder,
    FileModes,
    Arena,
}

impl Column {
    /// The index of the condition's value in `iteration`. It may exceed the number of values, and then wraps around.
    pub(super) fn index(self, iteration: u32) -> u32 {
        let digit = self.digits()[(iteration % ROW_COUNT) as usize] - b'0';
        // Each further hundred rotates the values, by another distance in each column.
        u32::from(digit) + iteration / ROW_COUNT * (1 + self as u32)
    }

    /// One digit for each iteration.
    #[rustfmt::skip]
    fn digits(self) -> &'static [u8; ROW_COUNT as usize] {
        match self {
            Self::TimeZone =>
                b"0123456776543012452376011345327066720425130753146706645017231452560723415401276310324567247031566431",
            Self::HeapFill =>
                b"0123456056243113405626350243101425055366412354011463022636102044546125561632030512343041265215034664",
            Self::Cpus =>
                b"0123456775631042237014635715246506214037753406673027154123040615227561340126345746012357167023450631",
            Self::Locale =>
                b"0123442310204303114421132230010334402213414312302400101242430123401234012342401324103231043120431024",
            Self::User =>
                b"0120122101022201010110112200022211022010120120120120120120120120120120120121020122011022100122010210",
            Self::Umask =>
                b"0123013231022233110002103132012030323101212130230120312301230123012301230123032101230213310220133210",
            Self::FileSystem =>
                b"0101100101100101011010001101010101010101010101010101010101010101010101010101101001100101101010101010",
            Self::ThreadCount =>
                b"0123441230304120124203314121014342330340024200323114124240130123401234012340413203124130241024334012",
            Self::TerminalSize =>
                b"0123403241431420233210104012410232343041232410301414302012340123401234012343201424013410232013430412",
            Self::TerminalName =>
                b"0120210122110201020101220120212120010120120120120120120120120120120120120122010121020212012011020120",
            Self::Colors =>
                b"0101100101100101001101001101010101010101010101010101010101010101010101010101011001011010011010100101",
            Self::Depth =>
                b"0123451543020254311342502354103152034152041145404250203320123351454012350124355031423501424501321023",
            Self::FileAge =>
                b"0123434420112301320132441000432213041203244340310123412001234123401234012340314210234203140123421304",
            Self::FileOrder =>
                b"0120210102112201020101220210202121010120120120120120120120120120120120120121201020212012010121021021",
            Self::FileModes =>
                b"0123434012210344042130120421330413142204320101233434012012134023401234012340412301234120343201430421",
            Self::Arena =>
                b"0101100101100101011001001101010101010101010101010101010101010101010101010110100110010101011010010110",
        }
    }
}

const ROW_COUNT: u32 = 100;
